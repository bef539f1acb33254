import type { VNode } from "preact";
import type { DeploymentEntry } from "../../contract/git.ts";
import type { Badged, Build } from "../../contract/page.ts";
import { href } from "../address.ts";
import { JobHead } from "../parts/job-head.tsx";
import { Table } from "../parts/table.tsx";
import { Ago, Badge, Commit, Prose, Section } from "../parts/text.tsx";
import { useTokenLimit } from "./jobs.tsx";
import type { ViewOf } from "./view.ts";

export function Deployments({ name, job, entries, build }: ViewOf<"deployments">): VNode {
  const limit = useTokenLimit();
  return (
    <>
      {job ? <JobHead job={job} /> : <h1>Deployments{name !== null && ` of ${name}`}</h1>}
      <Table<Badged<DeploymentEntry>>
        of="deployments"
        rows={entries}
        empty={limit && <Prose text={limit} />}
        keyOf={(each) => `${each.job} ${each.run} ${each.version}`}
        textOf={(each) =>
          [each.job, each.status, each.commit, each.branch, each.subject, each.sender].join(" ")
        }
        columns={{
          ...(name === null && {
            Job: (each) => <a href={href("deployments", each.job)}>{each.job}</a>,
          }),
          Status: ({ badge }) => <Badge {...badge} />,
          Version: ({ version }) => version?.toString(),
          Commit: ({ commit, isDirty }) => commit && <Commit hash={commit} isDirty={isDirty} />,
          Branch: ({ branch }) => branch,
          Subject: ({ subject }) => subject,
          Sender: ({ sender, by }) => [sender, by && `(by ${by})`].join(" ").trim(),
          When: ({ time }) => <Ago time={time} />,
          Details: ({ run, ...each }) =>
            run === null ? (
              <Prose text={each.cause} />
            ) : (
              <a
                href={href("deployments", each.job, run)}
                aria-current={run === build?.run ? "true" : undefined}
              >
                Build log
              </a>
            ),
        }}
      />
      {build && <BuildLog {...build} />}
    </>
  );
}

function BuildLog({ commit, badge, cause, output }: Build): VNode {
  return (
    <Section title={`Build of ${commit?.slice(0, 8)}`}>
      <p>
        <Badge {...badge} /> <Prose text={cause} />
      </p>
      {"log" in output ? (
        <pre class="output" role="log" aria-label="Build log" tabIndex={0}>
          {output.log}
        </pre>
      ) : (
        <p class="empty">
          <Prose text={output.lack} />
        </p>
      )}
    </Section>
  );
}
