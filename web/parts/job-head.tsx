import type { VNode } from "preact";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { Badged } from "../../contract/page.ts";
import { href } from "../address.ts";
import { show, useLive, useRight } from "../live.ts";
import { ActionButton } from "./action.tsx";
import { Ago, Badge } from "./text.tsx";

/* What the views of one job share. */

export function JobHead({ job }: { readonly job: Badged<JobView> }): VNode {
  const { name, version, updatedAt, badge } = job;
  const kind = useLive(({ subject }) => subject.kind);
  return (
    <>
      <div class="head">
        <h1>
          {name} <Badge {...badge} />
        </h1>
        <span class="dim">
          Version {version}, changed <Ago time={updatedAt} />
        </span>
        <div class="buttons">
          <ActionButton action={{ kind: "restart", job: name, service: null }} />
          <ActionButton action={{ kind: "rollback", job: name, to: null }} />
        </div>
      </div>
      <nav class="tabs" aria-label="This job">
        <a href={href("jobs", name)} aria-current={kind === "job" ? "page" : undefined}>
          Status
        </a>
        <a
          href={href("jobs", name, "history")}
          aria-current={kind === "history" ? "page" : undefined}
        >
          History
        </a>
        <a
          href={href("deployments", name)}
          aria-current={kind === "deployments" ? "page" : undefined}
        >
          Deployments
        </a>
        <a href={href("logs", name)}>Logs</a>
      </nav>
    </>
  );
}

/** `orch ui` sends the values only after this is pressed. Another address hides them again. */
export function RevealButton(): VNode | null {
  const subject = useLive((live) => live.subject);
  if (!useRight("specs")) return <span class="dim">Your token may not read these values.</span>;
  if (!("reveals" in subject)) return null;
  return (
    <button type="button" onClick={() => show({ ...subject, reveals: !subject.reveals })}>
      {subject.reveals ? "Hide" : "Show"} {subject.kind === "job" ? "environment values" : "values"}
    </button>
  );
}
