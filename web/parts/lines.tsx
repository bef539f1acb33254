import type { ComponentChildren, RefObject, VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { LogSearch } from "../address.ts";
import { clock, number } from "../format.ts";
import { useLive } from "../live.ts";
import { type Line, NO_LOG } from "../log-buffer.ts";
import { Prose } from "./text.tsx";

/* The search form and the lines that the cluster has found, for logs and for requests. */

/** A browser is slow with more rows. */
const PAGE_LINES = 300;
const COLOURS = 6;
const NEAR_END_PX = 24;
const ISO_TIME = /\d{4}-\d\d-\d\dT[\d:.]+Z/g;

interface Props {
  readonly range: LogSearch;
  readonly hrefOf: (search: LogSearch) => string;
  /** Whether the time of a line links to the lines around it. */
  readonly hasContext?: boolean;
}

export function SearchedLines(props: Props): VNode {
  const { sinceMs = 0, untilMs = Infinity } = props.range;
  return (
    <>
      <SearchForm {...props} />
      {sinceMs < untilMs ? (
        <Output {...props} />
      ) : (
        <p class="notice bad">"From" is after "To", so no line can match. Change one of them.</p>
      )}
    </>
  );
}

function SearchForm({ range, hrefOf }: Props): VNode {
  const submit = (event: { preventDefault(): void; currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    const [since = "", until = "", grep = ""] = ["since", "until", "grep"].map((name) => {
      const value = form.get(name);
      return typeof value === "string" ? value : "";
    });
    location.hash = hrefOf({
      ...(Date.parse(since) >= 0 && { sinceMs: Date.parse(since) }),
      // A range ends before `untilMs`, while "To" includes the second that it names.
      ...(Date.parse(until) >= 0 && { untilMs: Date.parse(until) + 1_000 }),
      grep,
    });
  };
  return (
    <form class="range" onSubmit={submit}>
      <label>
        Text (case-sensitive){" "}
        <input type="search" name="grep" maxLength={1_000} defaultValue={range.grep ?? ""} />
      </label>
      <label>
        From{" "}
        <input
          type="datetime-local"
          name="since"
          step={1}
          defaultValue={localTime(range.sinceMs)}
        />
      </label>
      <label>
        To{" "}
        <input
          type="datetime-local"
          name="until"
          step={1}
          defaultValue={localTime(range.untilMs && range.untilMs - 1)}
        />
      </label>
      <button type="submit">Search</button>
      {hrefOf(range) !== hrefOf({}) && <a href={hrefOf({})}>Back to the newest lines</a>}
    </form>
  );
}

/** Writes a time as an input of the type `datetime-local` takes it. */
function localTime(timeMs: number | undefined): string {
  if (timeMs === undefined) return "";
  const offsetMs = new Date(timeMs).getTimezoneOffset() * 60_000;
  return new Date(timeMs - offsetMs).toISOString().slice(0, 19);
}

/** The date of a line, with a space after it. Empty for today. */
function dayOf(time: string): string {
  const timeMs = Date.parse(time);
  const day = Number.isNaN(timeMs) ? "" : localTime(timeMs).slice(0, 10);
  return localTime(Date.now()).startsWith(day) ? "" : `${day} `;
}

/** Writes the times in a message of the cluster like those of the lines. */
function inLocalTime(text: string): string {
  return text.replaceAll(ISO_TIME, (time) => dayOf(time) + clock(time));
}

/** Keeps the pane at the end or at the line that was asked for, until the reader holds it. */
function usePane(): {
  readonly pane: RefObject<HTMLDivElement | null>;
  readonly lines: readonly Line[];
  readonly limit: number;
  readonly isHeld: boolean;
} & Readonly<Record<"hold" | "follow" | "showEarlier", () => void>> {
  const log = useLive((live) => live.log);
  const [held, setHeld] = useState<readonly Line[] | null>(null);
  const [limit, setLimit] = useState(PAGE_LINES);
  const pane = useRef<HTMLDivElement>(null);
  /** How far the reader is from the end, which lines that are added above must not change. */
  const fromEndPx = useRef(0);
  const lines = held ?? log.lines;
  const isHeld = held !== null;
  useLayoutEffect(() => {
    const hit = pane.current?.querySelector(".hit");
    if (!isHeld && hit)
      pane.current?.scrollBy(0, hit.getBoundingClientRect().top - innerHeight / 2);
    else pane.current?.scrollTo(0, pane.current.scrollHeight - (isHeld ? fromEndPx.current : 0));
  }, [lines, limit, isHeld]);
  const hold = (): void => {
    fromEndPx.current = (pane.current?.scrollHeight ?? 0) - (pane.current?.scrollTop ?? 0);
    setHeld(lines);
  };
  const follow = (): void => {
    setHeld(null);
    setLimit(PAGE_LINES);
  };
  const showEarlier = (): void => {
    hold();
    setLimit(limit + 2 * PAGE_LINES);
  };
  return { pane, lines, limit, isHeld, hold, follow, showEarlier };
}

function Output({ range, hrefOf, hasContext = false }: Props): VNode {
  const hasEarlier = useLive(({ log }) => log.hasEarlier);
  const { pane, lines, limit, isHeld, hold, follow, showEarlier } = usePane();
  const onScroll = ({ currentTarget: it }: { currentTarget: Element }): void => {
    if (!isHeld && it.scrollHeight - it.scrollTop - it.clientHeight > NEAR_END_PX) hold();
  };
  const { aroundMs, grep = "" } = range;
  const [first, last] = [lines[0], lines.at(-1)];
  const around = (line: Line): string => hrefOf({ aroundMs: Date.parse(line.time) });
  return (
    <>
      <Summary count={lines.length}>
        {(range.untilMs ?? aroundMs) === undefined && (
          <button type="button" class={isHeld ? "primary" : ""} onClick={isHeld ? follow : hold}>
            {isHeld ? "Paused. Follow again" : "Pause"}
          </button>
        )}
      </Summary>
      <div
        ref={pane}
        class="output"
        role="log"
        aria-live="off"
        aria-label="Output"
        tabIndex={0}
        onScroll={onScroll}
      >
        {lines.length > limit ? (
          <button type="button" onClick={showEarlier}>
            Show earlier lines
          </button>
        ) : (
          hasEarlier && first && <a href={hrefOf(pageBefore(range, first))}>Earlier lines</a>
        )}
        {lines.slice(-limit).map((line) => (
          <Row
            key={line.key}
            line={line}
            grep={grep}
            href={hasContext ? around(line) : undefined}
            isHit={Date.parse(line.time) === aroundMs}
          />
        ))}
        {last && Date.parse(last.time) > (aroundMs ?? Infinity) && (
          <a href={around(last)}>Later lines</a>
        )}
      </div>
    </>
  );
}

/** Several lines may share a time, so the earlier page repeats the time of the `first` line. */
function pageBefore({ sinceMs, untilMs = Infinity, grep }: LogSearch, first: Line): LogSearch {
  const endMs = Math.min(Date.parse(first.time) + 1, untilMs - 1);
  return { ...(sinceMs && { sinceMs }), ...(grep && { grep }), untilMs: endMs };
}

function Summary({
  count,
  children,
}: {
  readonly count: number;
  readonly children: ComponentChildren;
}): VNode {
  const log = useLive((live) => live.log);
  const { dropped, extent = "", notes } = log;
  const found = `${number(count)} ${count === 1 ? "line" : "lines"}${log.hasEarlier ? ", and earlier ones" : ""}.`;
  return (
    <>
      <div class="toolbar">
        {children}
        <span class="dim">
          {log === NO_LOG ? "Searching…" : found} {inLocalTime(extent)}
          {dropped > 0 && ` ${number(dropped)} came too fast, and were left out.`}
        </span>
      </div>
      {notes.map((note) => (
        <p key={note} class="notice warn">
          <Prose text={inLocalTime(note)} />
        </p>
      ))}
    </>
  );
}

function Row(props: {
  readonly line: Line;
  readonly grep: string;
  readonly href: string | undefined;
  readonly isHit: boolean;
}): VNode {
  const { line, grep, href, isHit } = props;
  return useMemo(() => {
    const { time, slot, stream, text } = line;
    const colour =
      Array.from(slot).reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % COLOURS;
    const [start, ...others] = grep === "" ? [text] : text.split(grep);
    const when = <time dateTime={time}>{dayOf(time) + clock(time)}</time>;
    return (
      <div class={isHit ? `${stream} hit` : stream}>
        {href === undefined ? (
          when
        ) : (
          <a href={href} title="Show the lines around this one">
            {when}
          </a>
        )}{" "}
        <span class={`slot colour-${colour}`}>{slot.slice(slot.indexOf(".") + 1)}</span>{" "}
        <bdi>
          {start}
          {others.flatMap((part, at) => [<mark key={at}>{grep}</mark>, part])}
        </bdi>
      </div>
    );
  }, [line, grep, href, isHit]);
}
