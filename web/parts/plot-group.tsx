import type { HTMLAttributes, TargetedPointerEvent, VNode } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";
import type { Mark, PlotGroup } from "../../contract/page.ts";
import type { Figure } from "../../contract/usage.ts";
import { logsHref, requestsHref } from "../address.ts";
import { clock, cores, latency, memory, minute, number, rate } from "../format.ts";
import {
  labelsOf,
  logRange,
  type Selection,
  stepAfter,
  stepAt,
  ticksOf,
  topOf,
} from "../plot-scale.ts";
import { Canvas } from "./plot.tsx";

/** A plot covers at least this much, so that the first points do not fill it. */
const MIN_SPAN_MS = 60_000;
/** A pointer that moves less has clicked. */
const DRAG_PX = 4;

interface Kind {
  readonly title: string;
  readonly figure: Figure;
  readonly format: (value: number) => string;
  /** These have enough contrast on both backgrounds. */
  readonly colour: string;
  /** Smaller values do not fill the plot. */
  readonly least: number;
  /** A figure that the caption gives too. */
  readonly beside?: readonly (readonly [Figure, (value: number) => string])[];
}

const counted = (noun: string) => (value: number) =>
  `${number(Math.round(10 * value) / 10)} ${noun}${value === 1 ? "" : "s"}`;

const KINDS: readonly Kind[] = [
  { title: "CPU", figure: "cpuMilli", format: cores, colour: "#4a7fe8", least: 80 },
  {
    title: "Memory",
    figure: "memoryMib",
    format: memory,
    colour: "#a066d6",
    least: 16,
    beside: [
      ["tasks", counted("task")],
      ["nodes", counted("node")],
    ],
  },
  { title: "Disk", figure: "diskMib", format: memory, colour: "#1f9aa8", least: 16 },
  { title: "Requests", figure: "requestsPerS", format: rate, colour: "#4a7fe8", least: 0.08 },
  { title: "5xx", figure: "errorsPerS", format: rate, colour: "#e0524a", least: 0.08 },
  {
    title: "Latency, p95",
    figure: "p95Ms",
    format: latency,
    colour: "#c27c0e",
    least: 8,
    beside: [["p50Ms", (ms) => `median ${latency(ms)}`]],
  },
];

/** The plots of one machine, service or route. They share the time that the user points at. */
export function Group({ group, of }: { readonly group: PlotGroup; readonly of: string }): VNode {
  const [selection, select] = useState<Selection | null>(null);
  const kinds = KINDS.filter(({ figure }) => figure in group.figures);
  return (
    <div class="plots">
      {kinds.map((kind) => (
        <Series key={kind.figure} {...{ group, of, kind, selection, select }} />
      ))}
    </div>
  );
}

interface Props {
  readonly group: PlotGroup;
  /** What the plot shows, for those who cannot see its heading. */
  readonly of: string;
  readonly kind: Kind;
  readonly selection: Selection | null;
  readonly select: (selection: Selection | null) => void;
}

function Series(props: Props): VNode {
  const { group, of, kind, selection } = props;
  const { timesMs, stepMs, figures, marks } = group;
  const { title, figure, format, colour, least, beside = [] } = kind;
  const values = useMemo(() => figures[figure] ?? [], [figures, figure]);
  const lines = useMemo(() => [{ values, colour }], [values, colour]);
  const middlesMs = useMemo(() => timesMs.map((atMs) => atMs + stepMs / 2), [timesMs, stepMs]);
  const known = values.findLastIndex((each) => each !== null);
  const step = selection ? stepAt(timesMs, selection.atMs) : known < 0 ? values.length - 1 : known;
  const [atMs = 0, value = null] = [timesMs[step], values[step]];
  const peak = Math.max(0, ...values.map((each) => each ?? 0));
  const top = topOf(Math.max(least, peak), format === memory ? 1_024 : 1_000);
  const more = beside.flatMap(([other, say]) => [figures[other]?.[step] ?? []].flat().map(say));
  const reading = value === null ? "not measured" : format(value);
  const deployed = marks.filter((mark) => mark.atMs >= atMs && mark.atMs < atMs + stepMs);
  const time = stepMs < MIN_SPAN_MS ? clock : minute;
  const { anchorMs = atMs } = selection ?? {};
  const when = [...new Set([Math.min(anchorMs, atMs), Math.max(anchorMs, atMs)].map(time))];
  const link = linkOf(group, kind, { anchorMs, atMs });
  return (
    <figure>
      <figcaption>
        <span>
          {title} <strong class={value === null ? "dim" : ""}>{reading}</strong>{" "}
          <span class="dim">{more.join(", ")}</span>
        </span>
        <a href={link} tabIndex={-1} aria-label={`Logs at ${when.join(" to ")}`}>
          {when.join("–")}
        </a>
      </figcaption>
      <div
        class="plot"
        role="slider"
        tabIndex={0}
        aria-label={`${title} of ${of}, peak ${known < 0 ? "not measured" : format(peak)}`}
        aria-describedby="plot-help"
        aria-valuemin={0}
        aria-valuemax={values.length - 1}
        aria-valuenow={step}
        aria-valuetext={[when.join(" to "), reading, ...more, ...deployed.map(nameOf)].join(", ")}
        {...useChoosing(props, step)}
      >
        <Canvas timesMs={middlesMs} lines={lines} edgesMs={edgesOf(group)} top={top} />
        <Overlay group={group} selection={selection} />
        <span class="top">{format(top)}</span>
      </div>
      <Axis group={group} />
    </figure>
  );
}

/** A click, a drag or Enter opens the logs. A finger only points, because it cannot hover. */
function useChoosing(
  { group, kind, selection, select }: Props,
  step: number,
): HTMLAttributes<HTMLDivElement> {
  const { timesMs } = group;
  const pressed = useRef<{ readonly x: number; readonly atMs: number } | null>(null);
  const pointed = (event: TargetedPointerEvent<HTMLDivElement>): Selection => {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    const [fromMs, toMs] = edgesOf(group);
    const exactMs = fromMs + ((toMs - fromMs) * (event.clientX - left)) / width;
    const atMs = timesMs[stepAt(timesMs, exactMs)] ?? exactMs;
    const from = pressed.current ?? { x: event.clientX, atMs };
    const isClick = Math.abs(event.clientX - from.x) < DRAG_PX;
    return { anchorMs: from.atMs, atMs: isClick ? from.atMs : atMs };
  };
  return {
    onPointerDown: (event) => {
      if (event.button !== 0) return;
      event.currentTarget.setPointerCapture(event.pointerId);
      pressed.current = { x: event.clientX, atMs: pointed(event).atMs };
      select(pointed(event));
    },
    onPointerMove: (event) => select(pointed(event)),
    onPointerUp: (event) => {
      if (pressed.current !== null && event.pointerType !== "touch")
        location.assign(linkOf(group, kind, pointed(event)));
      pressed.current = null;
    },
    onPointerCancel: () => void (pressed.current = null),
    onPointerLeave: (event) => event.pointerType !== "touch" && select(null),
    onKeyDown: (event) => {
      const here = { anchorMs: timesMs[step] ?? 0, atMs: timesMs[step] ?? 0 };
      if (event.key === "Enter") return location.assign(linkOf(group, kind, selection ?? here));
      if (event.key === "Escape") return select(null);
      const atMs = timesMs[stepAfter(event.key, step, timesMs.length) ?? -1];
      if (atMs === undefined || event.altKey || event.metaKey) return;
      event.preventDefault();
      select({ anchorMs: event.shiftKey ? (selection ?? here).anchorMs : atMs, atMs });
    },
  };
}

function Overlay({ group, selection }: Pick<Props, "group" | "selection">): VNode {
  const { marks, stepMs } = group;
  const ends = selection && [selection.anchorMs, selection.atMs].toSorted((a, b) => a - b);
  const [firstMs = 0, lastMs = 0] = ends ?? [];
  const left = shareOf(group, firstMs);
  const shares = marks.map(({ atMs }) => shareOf(group, atMs));
  const labels = labelsOf(marks, shares);
  return (
    <>
      {marks.map((mark, at) => (
        <span
          key={nameOf(mark)}
          class="mark"
          style={{ left: percent(shares[at] ?? 0) }}
          title={nameOf(mark)}
        >
          <span style={{ translate: percent(-(shares[at] ?? 0)) }}>{labels[at]}</span>
        </span>
      ))}
      {ends && (
        <span
          class="selection"
          style={{ left: percent(left), width: percent(shareOf(group, lastMs + stepMs) - left) }}
        />
      )}
    </>
  );
}

function Axis({ group }: Pick<Props, "group">): VNode {
  const [fromMs, toMs] = edgesOf(group);
  const ticks = ticksOf(fromMs, toMs, -60_000 * new Date(toMs).getTimezoneOffset());
  const time = ticks.every((atMs) => atMs % 60_000 === 0) ? minute : clock;
  return (
    <div class="axis" aria-hidden="true">
      {ticks.map((atMs) => (
        <span key={atMs} style={{ left: percent(shareOf(group, atMs)) }}>
          {time(atMs)}
        </span>
      ))}
    </div>
  );
}

function edgesOf({ timesMs, stepMs }: PlotGroup): readonly [number, number] {
  const toMs = (timesMs.at(-1) ?? 0) + stepMs;
  return [Math.min(timesMs[0] ?? 0, toMs - MIN_SPAN_MS), toMs];
}

function shareOf(group: PlotGroup, atMs: number): number {
  const [fromMs, toMs] = edgesOf(group);
  return Math.min(1, Math.max(0, (atMs - fromMs) / (toMs - fromMs)));
}

function percent(share: number): string {
  return `${(100 * share).toFixed(2)}%`;
}

function nameOf({ job, version, cause }: Mark): string {
  return `${job} version ${version}: ${cause}`;
}

function linkOf({ logs, stepMs }: PlotGroup, { figure }: Kind, selection: Selection): string {
  const range = logRange(selection, stepMs);
  if (logs.kind === "output") return logsHref(logs.name, range);
  return requestsHref(logs.name, { ...range, ...(figure === "errorsPerS" && { status: "5xx" }) });
}
