import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { logsHref, type LogSearch } from "../address.ts";
import { clock, number } from "../format.ts";
import { useLive } from "../live.ts";
import type { Line } from "../log-buffer.ts";
import { Prose, Search } from "../parts/text.tsx";
import type { ViewOf } from "./view.ts";

/** A browser is slow with more rows. The search still covers all lines that the page keeps. */
const PAGE_LINES = 300;
const COLOURS = 6;
const NEAR_END_PX = 24;

export function Logs({ targets }: ViewOf<"logs">): VNode {
  const target = useLive(({ subject }) => ("name" in subject ? subject.name : null));
  const range = useLive(({ subject }): LogSearch => (subject.kind === "logs" ? subject : {}));
  if (target === null)
    return (
      <>
        <h1>Logs</h1>
        <p class={targets.length === 0 ? "empty" : "dim"}>
          {targets.length === 0
            ? "There are no jobs."
            : "Choose a job or a service. The output of its tasks is merged."}
        </p>
        <p class="chips">
          {targets.map((name) => (
            <a key={name} class="tag" href={logsHref(name, range)}>
              {name}
            </a>
          ))}
        </p>
      </>
    );
  const [job] = target.split(".");
  const related = targets.filter((name) => name.split(".")[0] === job);
  return (
    <>
      <div class="head">
        <h1>Logs of {target}</h1>
        <nav class="chips" aria-label="Services">
          {related.map((name) => (
            <a
              key={name}
              class="tag"
              href={logsHref(name, range)}
              aria-current={name === target ? "page" : undefined}
            >
              {name}
            </a>
          ))}
        </nav>
      </div>
      <RangeForm
        key={logsHref(target, range)}
        range={range}
        hrefOf={(search) => logsHref(target, search)}
        words={["Look up in all versions", "Back to the current tasks"]}
      />
      <Output />
    </>
  );
}

/** Searches on the nodes, also in the output of tasks that have ended. */
export function RangeForm({
  range,
  hrefOf,
  words,
}: {
  readonly range: LogSearch;
  readonly hrefOf: (search: LogSearch) => string;
  readonly words: readonly [submit: string, back: string];
}): VNode {
  const submit = (event: { preventDefault(): void; currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    const [since = "", until = "", grep = ""] = ["since", "until", "grep"].map((name) => {
      const value = form.get(name);
      return typeof value === "string" ? value : "";
    });
    location.hash = hrefOf({
      ...(Date.parse(since) >= 0 && { sinceMs: Date.parse(since) }),
      ...(Date.parse(until) >= 0 && { untilMs: Date.parse(until) }),
      grep,
    });
  };
  return (
    <form class="range" onSubmit={submit}>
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
          defaultValue={localTime(range.untilMs)}
        />
      </label>
      <label>
        With the text{" "}
        <input type="text" name="grep" maxLength={1_000} defaultValue={range.grep ?? ""} />
      </label>
      <button type="submit">{words[0]}</button>
      {hrefOf(range) !== hrefOf({}) && <a href={hrefOf({})}>{words[1]}</a>}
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

export function Output(): VNode {
  const log = useLive((live) => live.log);
  const [search, setSearch] = useState("");
  const [held, setHeld] = useState<readonly Line[] | null>(null);
  const [limit, setLimit] = useState(PAGE_LINES);
  const pane = useRef<HTMLDivElement>(null);
  const lines = held ?? log.lines;
  const found = useMemo(() => matching(lines, search), [lines, search]);
  useLayoutEffect(() => {
    if (held === null) pane.current?.scrollTo(0, pane.current.scrollHeight);
  }, [found, held]);
  const follow = (): void => {
    setHeld(null);
    setLimit(PAGE_LINES);
  };
  const onScroll = ({
    currentTarget: { scrollHeight, scrollTop, clientHeight },
  }: {
    currentTarget: Element;
  }): void => {
    if (held === null && scrollHeight - scrollTop - clientHeight > NEAR_END_PX) setHeld(lines);
  };
  const showEarlier = (): void => {
    setHeld(lines);
    setLimit(limit + 2 * PAGE_LINES);
  };
  return (
    <>
      <div class="toolbar">
        <Search label="Search" text={search} onChange={setSearch} />
        <button
          type="button"
          class={held ? "primary" : ""}
          onClick={held ? follow : () => setHeld(lines)}
        >
          {held ? "Paused. Follow again" : "Pause"}
        </button>
        <span class="dim">
          {search !== "" && `${number(found.length)} of `}
          {number(lines.length)} lines
          {log.dropped > 0 && `. ${number(log.dropped)} came too fast, and were left out`}
        </span>
      </div>
      <Notes />
      <div
        ref={pane}
        class="output"
        role="log"
        aria-live="off"
        aria-label="Output"
        tabIndex={0}
        onScroll={onScroll}
      >
        {found.length > limit && (
          <button type="button" onClick={showEarlier}>
            Show earlier lines
          </button>
        )}
        {found.slice(-limit).map((line) => (
          <Row key={line.key} line={line} search={search} />
        ))}
      </div>
    </>
  );
}

function Notes(): VNode {
  const notes = useLive(({ log }) => log.notes);
  return (
    <>
      {notes.map((note) => (
        <p key={note} class="notice warn">
          <Prose text={note} />
        </p>
      ))}
    </>
  );
}

function matching(lines: readonly Line[], search: string): readonly Line[] {
  if (search === "") return lines;
  const pattern = patternOf(search);
  return lines.filter(({ text, slot }) => pattern.test(text) || pattern.test(slot));
}

function patternOf(search: string): RegExp {
  return new RegExp(`(${search.replaceAll(/[^\w\s]/g, "\\$&")})`, "i");
}

function Row({ line, search }: { readonly line: Line; readonly search: string }): VNode {
  return useMemo(() => {
    const { time, slot, stream, text } = line;
    const colour =
      Array.from(slot).reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % COLOURS;
    const parts = search === "" ? [text] : text.split(patternOf(search));
    return (
      <div class={stream}>
        <time dateTime={time}>{dayOf(time) + clock(time)}</time>{" "}
        <span class={`slot colour-${colour}`}>{slot.slice(slot.indexOf(".") + 1)}</span>{" "}
        <bdi>{parts.map((part, at) => (at % 2 === 0 ? part : <mark key={at}>{part}</mark>))}</bdi>
      </div>
    );
  }, [line, search]);
}
