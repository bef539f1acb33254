import type { VNode } from "preact";
import { href } from "../address.ts";
import { useRight } from "../live.ts";
import { ActionButton } from "../parts/action.tsx";
import { Diff } from "../parts/diff.tsx";
import { JobHead, RevealButton } from "../parts/job-head.tsx";
import { Table } from "../parts/table.tsx";
import { Ago, Badge, Commit, Section } from "../parts/text.tsx";
import type { ViewOf } from "./view.ts";

const TONES = { current: "good", earlier: "idle", failed: "bad" } as const;

export function History({ job, versions, diff }: ViewOf<"history">): VNode {
  const seesSpecs = useRight("specs");
  const title =
    diff === null
      ? "Differences"
      : diff.from === null
        ? `Version ${diff.to}`
        : `From version ${diff.from} to ${diff.to}`;
  return (
    <>
      <JobHead job={job} />
      <Section title="Versions">
        <Table
          of="versions"
          rows={versions}
          keyOf={({ version }) => String(version)}
          columns={{
            Version: ({ version }) => (
              <a
                href={href("jobs", job.name, "history", version)}
                aria-current={version === diff?.to ? "true" : undefined}
              >
                Version {version}
              </a>
            ),
            Status: ({ status }) => <Badge text={status} tone={TONES[status]} />,
            Created: ({ createdAt }) => <Ago time={createdAt} />,
            Cause: ({ cause }) => cause,
            Commit: ({ commit }) => commit && <Commit {...commit} />,
            Sender: ({ sender }) => sender,
            By: ({ by }) => by,
            Changed: ({ changed }) => changed.join(", "),
            Actions: ({ version, status }) =>
              status !== "current" && (
                <div class="buttons">
                  <ActionButton action={{ kind: "rollback", job: job.name, to: version }} />
                </div>
              ),
          }}
        />
      </Section>
      <Section title={title}>
        {seesSpecs ? <Diff diff={diff} /> : <p class="empty">Your token may not read them.</p>}
        {diff?.services.some(({ keys }) => keys.length > 0) && (
          <p>
            <RevealButton />
          </p>
        )}
      </Section>
    </>
  );
}
