import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { PlotChoice, PlotSet, RouteRow } from "../../contract/page.ts";
import { href } from "../address.ts";
import { minute } from "../format.ts";
import { choose, useLive } from "../live.ts";
import { Group } from "./plot-group.tsx";
import { Prose } from "./text.tsx";

/* The sections with plots. The chosen range holds for all of them, also in the next view. */

const RANGES: readonly (readonly [PlotChoice["minutes"], string])[] = [
  [60, "1 h"],
  [360, "6 h"],
  [1_440, "24 h"],
];
const FIRST_GROUPS = 6;
const LISTED_MARKS = 5;

/** `of` names what is measured. */
export function Usage({ title = "Usage", of }: { title?: string; readonly of: string }): VNode {
  const set = useLive(({ plots }) => plots.usage);
  const task = useLive(({ plots }) => plots.task);
  return (
    <section aria-label={title}>
      <Head title={title} />
      {task && (
        <>
          <h3>{task.title}</h3>
          <Group group={task} of="this task" />
        </>
      )}
      <Plots set={set} of={of} hasTitles />
    </section>
  );
}

export function Requests(props: { routes: readonly RouteRow[]; hasSum: boolean }): VNode {
  const set = useLive(({ plots }) => plots.requests);
  const chosen = useLive(({ choice }) => choice.route);
  const names = [...new Set(props.routes.map(({ name }) => name))].toSorted();
  const shown = names.find((name) => name === chosen) ?? (props.hasSum ? "" : names[0]);
  return (
    <section aria-label="Requests">
      <Head title="Requests">
        {names.length > 1 && (
          <select
            aria-label="Route"
            value={shown}
            onChange={(event) => choose({ route: event.currentTarget.value || null })}
          >
            {props.hasSum && <option value="">All routes</option>}
            {names.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        )}
      </Head>
      <Plots set={set} of={shown || "all routes"} hasTitles={false} />
    </section>
  );
}

function Head({ title, children }: { title: string; children?: ComponentChildren }): VNode {
  const chosen = useLive(({ choice }) => choice.minutes);
  return (
    <div class="plots-head">
      <h2>{title}</h2>
      {children}
      <div class="ranges" role="group" aria-label={`Range of ${title}`}>
        {RANGES.map(([minutes, label]) => (
          <button
            key={minutes}
            type="button"
            aria-pressed={minutes === chosen}
            onClick={() => choose({ minutes })}
          >
            {label}
          </button>
        ))}
      </div>
    </div>
  );
}

function Plots(props: { set: PlotSet | undefined; of: string; hasTitles: boolean }): VNode {
  const { set, of, hasTitles } = props;
  const [limit, setLimit] = useState(FIRST_GROUPS);
  if (set === undefined) return <p class="empty">Reading the history…</p>;
  const { groups, notes } = set;
  return (
    <>
      {notes.map((note) => (
        <p key={note} class="notice warn">
          <Prose text={note} />
        </p>
      ))}
      {groups.length + notes.length === 0 && (
        <p class="empty">
          No task was measured in this time. Tasks are measured once a minute, so short ones may be
          missed.
        </p>
      )}
      {groups.slice(0, limit).map((group) => (
        <div key={group.title}>
          {hasTitles && group.title !== "" && <h3>{group.title}</h3>}
          <Group group={group} of={group.title || of} />
        </div>
      ))}
      {groups.length > limit && (
        <button type="button" class="more" onClick={() => setLimit(Infinity)}>
          Show all {groups.length} services
        </button>
      )}
      {groups.length > 0 && <Legend groups={groups} />}
    </>
  );
}

function Legend({ groups }: Pick<PlotSet, "groups">): VNode {
  const all = groups.flatMap(({ marks }) => marks);
  const marks = [...new Map(all.map((mark) => [`${mark.job} v${mark.version}`, mark]))];
  const last = marks.toSorted(([, a], [, b]) => a.atMs - b.atMs).slice(-LISTED_MARKS);
  return (
    <p class="legend dim">
      {last.length > 0 && (
        <span class="deployments">
          Deployed: {marks.length > last.length && `${marks.length - last.length} earlier, `}
          {last.map(([label, { job, version, atMs, cause }], at) => (
            <span key={label}>
              {at > 0 && ", "}
              <a href={href("jobs", job, "history", version)} title={cause}>
                {label}
              </a>{" "}
              at {minute(atMs)}
            </span>
          ))}
        </span>
      )}
      <span>Click or drag on a plot for the logs of that time.</span>
    </p>
  );
}
