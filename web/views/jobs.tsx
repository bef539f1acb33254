import type { VNode } from "preact";
import type { ServiceView } from "../../contract/jobs/jobs.ts";
import { href } from "../address.ts";
import { useLive } from "../live.ts";
import { Table } from "../parts/table.tsx";
import { Ago, Badge, Prose } from "../parts/text.tsx";
import type { ViewOf } from "./view.ts";

const NAMED_SERVICES = 6;

export function Jobs({ jobs }: ViewOf<"jobs">): VNode {
  const limit = useTokenLimit();
  return (
    <>
      <h1>Jobs</h1>
      <Table
        of="jobs"
        rows={jobs}
        empty={
          <Prose text={limit ?? "There are no jobs. `orch run` starts one from a Compose file."} />
        }
        keyOf={({ name }) => name}
        textOf={({ name, badge, services }) =>
          [name, badge.text, ...services.map((each) => each.name)].join(" ")
        }
        columns={{
          Job: ({ name }) => <a href={href("jobs", name)}>{name}</a>,
          Status: ({ badge }) => <Badge {...badge} />,
          Services: ({ services }) => (
            <span class="chips">
              {services.slice(0, NAMED_SERVICES).map((service) => (
                <span key={service.name} class="tag">
                  {service.name} <span class="dim">{countOf(service)}</span>
                </span>
              ))}
              {services.length > NAMED_SERVICES && (
                <span class="dim">and {services.length - NAMED_SERVICES} more</span>
              )}
            </span>
          ),
          Version: ({ version }) => String(version),
          Changed: ({ updatedAt }) => <Ago time={updatedAt} />,
        }}
      />
    </>
  );
}

/** Explains an empty list to the holder of a token that sees only some jobs. Null for others. */
export function useTokenLimit(): string | null {
  const patterns = useLive(({ login }) => login?.holder?.jobs.join("` and `"));
  return patterns ? `Your token is only for \`${patterns}\`, and no job matches that.` : null;
}

export function countOf({ schedule, healthy, complete, ended = 0, desired }: ServiceView): string {
  if (schedule !== undefined) return "scheduled";
  return complete > ended ? `${complete}/${desired} done` : `${healthy}/${desired}`;
}
