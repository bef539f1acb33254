import type { VNode } from "preact";
import type { EventRow, Finding, TaskRow } from "../../contract/page.ts";
import { useState } from "preact/hooks";
import { href, logsHref } from "../address.ts";
import { Table } from "./table.tsx";
import { Ago, Badge, Command, NodeLink, Prose } from "./text.tsx";

/* The lists that several views have. */

const FIRST_FINDINGS = 5;

export function Findings({ findings }: { readonly findings: readonly Finding[] }): VNode | null {
  const [limit, setLimit] = useState(FIRST_FINDINGS);
  if (findings.length === 0) return null;
  return (
    <>
      <ul class="findings" aria-label="Findings">
        {findings.slice(0, limit).map(({ tone, title, reason, since, about, commands, output }) => (
          <li key={`${about?.name} ${title}`} class={tone}>
            <div>
              <strong>
                {about === null ? title : <a href={href(`${about.kind}s`, about.name)}>{title}</a>}
              </strong>{" "}
              {since !== null && (
                <span class="dim">
                  began <Ago time={since} />
                </span>
              )}
              <p>
                <Prose text={reason} />
              </p>
            </div>
            <div class="remedies">
              {output !== null && (
                <p>
                  <a href={logsHref(output)}>Read the output</a>
                </p>
              )}
              {commands.map(({ purpose, command }) => (
                <p key={purpose}>
                  <span class="dim">{purpose}</span> <Command command={command} />
                </p>
              ))}
            </div>
          </li>
        ))}
      </ul>
      {findings.length > limit && (
        <button type="button" class="more" onClick={() => setLimit(limit * 8)}>
          Show more ({findings.length - limit} left)
        </button>
      )}
    </>
  );
}

export function TaskTable({ tasks }: { readonly tasks: readonly TaskRow[] }): VNode {
  return (
    <Table
      of="tasks"
      rows={tasks}
      keyOf={({ id }) => id}
      textOf={({ id, slot, nodeName, badge }) => `${id} ${slot} ${nodeName} ${badge.text}`}
      columns={{
        Slot: ({ id, slot }) => <a href={href("tasks", id)}>{slot}</a>,
        State: ({ badge }) => <Badge {...badge} />,
        Node: ({ nodeName }) => <NodeLink name={nodeName} />,
        Version: ({ version }) => String(version),
        Since: ({ since }) => <Ago time={since} />,
        Message: ({ message }) => message && <Prose text={message} />,
      }}
    />
  );
}

export function EventTable({ events }: { readonly events: readonly EventRow[] }): VNode {
  return (
    <Table
      of="events"
      rows={events}
      keyOf={({ index, nth }) => `${index}.${nth}`}
      textOf={(event) =>
        [
          event.job,
          event.slot,
          event.task,
          event.nodeName,
          event.config,
          event.to,
          event.message,
          event.by,
        ].join(" ")
      }
      columns={{
        When: ({ time }) => <Ago time={time} />,
        What: subjectOf,
        Node: ({ task, nodeName }) =>
          task !== null && nodeName !== null && <NodeLink name={nodeName} />,
        Message: ({ from, to, message, by }) => (
          <>
            {to !== null && <span class="tag">{from === null ? to : `${from} → ${to}`}</span>}{" "}
            <Prose text={message} />
            {by !== undefined && ` (by ${by})`}
          </>
        ),
      }}
    />
  );
}

function subjectOf({ type, job, slot, task, nodeName, config }: EventRow): VNode | string {
  if (task !== null) return <a href={href("tasks", task)}>{slot}</a>;
  if (config !== null) return `${type} ${config}`;
  if (job !== null) return <a href={href("jobs", job)}>{job}</a>;
  return nodeName === null ? type : <NodeLink name={nodeName} />;
}
