import type { VNode } from "preact";
import { number } from "../format.ts";
import { isCurrent, useLive } from "../live.ts";
import { EventTable, Findings } from "../parts/lists.tsx";
import { Picture } from "../parts/picture.tsx";
import { Command, Prose, Section } from "../parts/text.tsx";
import { Usage } from "../parts/usage.tsx";
import { useTokenLimit } from "./jobs.tsx";
import type { ViewOf } from "./view.ts";

const UNKNOWN = { tone: "warn", text: "The present state is unknown" };

export function Overview(view: ViewOf<"overview">): VNode {
  const { findings, nodes, counts } = view;
  const { tone, text: verdict } = useLive(isCurrent) ? view.headline : UNKNOWN;
  const limit = useTokenLimit();
  const ready = nodes.filter(({ badge }) => badge.text === "ready").length;
  return (
    <>
      <div class="head">
        <h1 class={`verdict ${tone}`}>{verdict}</h1>
        <p class="figures">
          <span>
            <strong>{number(ready)}</strong> of {number(nodes.length)} nodes ready
          </span>
          {counts !== null && counts.jobs > 0 && (
            <span>
              <strong>{number(counts.running)}</strong> of {number(counts.wanted)} tasks running
            </span>
          )}
          {counts && (
            <span>
              <strong>{number(counts.jobs)}</strong> {counts.jobs === 1 ? "job" : "jobs"}
            </span>
          )}
        </p>
      </div>
      <Findings findings={findings} />
      {counts?.jobs === 0 && (
        <p class="empty">
          {limit === null ? (
            <>
              Nothing runs yet. In the folder of a Compose file, run <Command command="orch run" />
            </>
          ) : (
            <Prose text={limit} />
          )}
        </p>
      )}
      <Section title="Cluster">
        <Picture {...view} />
      </Section>
      <Usage title="Usage of all machines" of="all machines" />
      <Section title="Latest events">
        <EventTable events={view.events} />
      </Section>
    </>
  );
}
