import type { VNode } from "preact";
import { logsHref, type LogSearch } from "../address.ts";
import { useLive } from "../live.ts";
import { SearchedLines } from "../parts/lines.tsx";
import type { ViewOf } from "./view.ts";

export function Logs({ targets }: ViewOf<"logs">): VNode {
  const target = useLive(({ subject }) => ("name" in subject ? subject.name : null));
  const range = useLive(({ subject }): LogSearch => (subject.kind === "logs" ? subject : {}));
  if (target === null)
    return (
      <>
        <h1>Logs</h1>
        <p class={targets.length === 0 ? "empty" : "dim"}>
          {targets.length === 0
            ? "There are no jobs."
            : "Choose a job or a service. The output of its tasks is merged."}
        </p>
        <p class="chips">
          {targets.map((name) => (
            <a key={name} class="tag" href={logsHref(name, range)}>
              {name}
            </a>
          ))}
        </p>
      </>
    );
  const [job] = target.split(".");
  const related = targets.filter((name) => name.split(".")[0] === job);
  return (
    <>
      <div class="head">
        <h1>Logs of {target}</h1>
        <nav class="chips" aria-label="Services">
          {related.map((name) => (
            <a
              key={name}
              class="tag"
              href={logsHref(name, range)}
              aria-current={name === target ? "page" : undefined}
            >
              {name}
            </a>
          ))}
        </nav>
      </div>
      <SearchedLines
        key={logsHref(target, range)}
        range={range}
        hrefOf={(search) => logsHref(target, search)}
        hasContext
      />
    </>
  );
}
