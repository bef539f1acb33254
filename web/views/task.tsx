import type { VNode } from "preact";
import type { TaskView, WhyView } from "../../contract/tasks.ts";
import { href } from "../address.ts";
import { EventTable, TaskTable } from "../parts/lists.tsx";
import { Table } from "../parts/table.tsx";
import { Ago, Badge, Facts, NodeLink, Prose, Section } from "../parts/text.tsx";
import { Usage } from "../parts/usage.tsx";
import type { ViewOf } from "./view.ts";

export function Task({ task, why, others, events }: ViewOf<"task">): VNode {
  const { id, slot, job, badge, message, attempts, startedAt, finishedAt } = task;
  return (
    <>
      <div class="head">
        <h1>
          {slot} <Badge {...badge} />
        </h1>
        <span class="dim">Task {id}</span>
        <div class="buttons">
          <a href={href("logs", id)}>Logs of this task</a>
        </div>
      </div>
      {message !== "" && badge.tone !== "good" && (
        <p class={`notice ${badge.tone}`}>
          <Prose text={message} />
        </p>
      )}
      <Facts
        facts={{
          Job: (
            <>
              <a href={href("jobs", job)}>{job}</a>, version {task.version}
            </>
          ),
          Node: <NodeLink name={task.nodeName} />,
          Health: healthOf(task),
          Restarts: String(Math.max(0, attempts - 1)),
          "Last exit code": task.exitCode,
          Started: startedAt && <Ago time={startedAt} />,
          Ended: finishedAt && <Ago time={finishedAt} />,
          Image: task.image,
          Address: task.address,
          Ports: task.ports
            .map(
              (port) =>
                `${port.mode === "ingress" ? "*" : port.address}:${port.host} → ${port.container}/${port.protocol}`,
            )
            .join(", "),
          Message: badge.tone === "good" && task.reason === null ? message : null,
        }}
      />
      <Section title={task.node === null ? "Why it has no node" : "Why it is here"}>
        {why === null ? <p class="empty">The reason cannot be read now.</p> : <Why {...why} />}
      </Section>
      {startedAt !== null && <Usage of={slot} />}
      {others.length > 0 && (
        <Section title="Other tasks of this slot">
          <TaskTable tasks={others} />
        </Section>
      )}
      <Section title="Latest events">
        <EventTable events={events} />
      </Section>
    </>
  );
}

function healthOf({ state, pause, healthy }: TaskView): string | null {
  if (state !== "running" || pause !== null) return null;
  return healthy === null
    ? "no health check"
    : healthy
      ? "its check passes"
      : "its check has not passed";
}

function Why({ message, considered, excluded, scores }: WhyView): VNode {
  const terms = (scores[0]?.terms ?? []).map(({ term }, at) => [
    term,
    (row: WhyView["scores"][number]) => String(row.terms[at]?.value),
  ]);
  return (
    <>
      <p>
        <Prose text={`${message}.`} />
      </p>
      {considered !== null && (
        <ol class="funnel">
          <li>
            <strong>{considered.nodes}</strong> considered
          </li>
          {excluded.map(({ rule, nodes }) => (
            <li key={rule} class="warn">
              <strong>−{nodes}</strong> {rule}
            </li>
          ))}
          <li>
            <strong>{considered.fitting}</strong> left
          </li>
        </ol>
      )}
      {scores.length > 1 && (
        <>
          <Table
            of="scores"
            rows={scores}
            keyOf={({ nodeName }) => nodeName}
            columns={{
              Node: ({ nodeName }) => <NodeLink name={nodeName} />,
              ...Object.fromEntries(terms),
            }}
          />
          <p class="dim">The first column that differs decides.</p>
        </>
      )}
    </>
  );
}
