import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { NodeCard, Tone } from "../../contract/page.ts";
import { href } from "../address.ts";
import { number } from "../format.ts";
import { Badge } from "./text.tsx";

const TONES: readonly (readonly [Tone, string])[] = [
  ["bad", "failed"],
  ["warn", "in trouble"],
  ["busy", "changing"],
  ["good", "running"],
];
const MOVE_MS = 700;
const ABSENT_MS = 60_000;
const DOTS = { columns: 16, rows: 3, px: 8 } as const;

type Tasks = Pick<NodeCard, "tones" | "tasks">;

/** The nodes with their tasks. A large cluster has a dot for each task, and no names. */
export function Picture({
  nodes,
  waiting,
}: {
  readonly nodes: readonly NodeCard[];
  readonly waiting: Tasks;
}): VNode {
  const list = useRef<HTMLUListElement>(null);
  const places = useRef<Places>(new Map());
  useLayoutEffect(() => {
    if (list.current !== null) places.current = animateMoves(list.current, places.current);
  }, [nodes, waiting]);
  const isDense = nodes.some(({ tasks }) => tasks === null);
  return (
    <ul ref={list} class={isDense ? "picture dense" : "picture"}>
      {countOf(waiting) > 0 && (
        <li class="waiting">
          <strong>Waiting for a node</strong>
          <Chips {...waiting} on="" />
        </li>
      )}
      {nodes.map((node) => (
        <li key={node.name} class={node.badge.tone} aria-label={node.name}>
          <div class="title">
            <a href={href("nodes", node.name)}>{node.name}</a>
            {(node.manager || node.role === "voter" || node.role === "standby") && (
              <span class={node.manager ? "role manager" : "role"}>
                {node.manager ? "manager" : node.role}
              </span>
            )}
            {(!isDense || node.badge.tone !== "good") && <Badge {...node.badge} />}
          </div>
          <div class="loads">
            <Load title="CPU" share={node.load?.cpu} />
            <Load title="Memory" share={node.load?.memory} />
          </div>
          {isDense ? <Dots {...node} /> : <Chips {...node} on={node.name} />}
        </li>
      ))}
    </ul>
  );
}

function countOf({ tones }: Tasks): number {
  return Object.values(tones).reduce((sum, count) => sum + count, 0);
}

function Load({
  title,
  share,
}: {
  readonly title: string;
  readonly share: number | undefined;
}): VNode {
  const text = share === undefined ? "–" : `${Math.round(share * 100)} %`;
  return (
    <div class="load" title={`${title} ${text}`}>
      <span class="words">
        {title} <span>{text}</span>
      </span>
      <span class={(share ?? 0) >= 0.9 ? "bar full" : "bar"}>
        <span style={{ width: `${(share ?? 0) * 100}%` }} />
      </span>
    </div>
  );
}

function Chips({ on, ...own }: Tasks & { readonly on: string }): VNode {
  const tasks = own.tasks ?? [];
  const more = countOf(own) - tasks.length;
  return (
    <div class="chips">
      {tasks.map(({ id, slot, badge }) => (
        <a
          key={id}
          class={`badge ${badge.tone}`}
          href={href("tasks", id)}
          data-slot={slot}
          data-on={on}
        >
          {slot}
          {badge.tone !== "good" && <small> {badge.text}</small>}
        </a>
      ))}
      {more > 0 && <span class="dim">and {number(more)} more</span>}
      {tasks.length === 0 && <span class="dim">No tasks</span>}
    </div>
  );
}

function Dots(own: Tasks): VNode {
  const { columns, rows, px } = DOTS;
  let drawn = 0;
  const dot = (): string => {
    const at = drawn++;
    return `M${(at % columns) * px} ${Math.floor(at / columns) * px}h${px - 2}v${px - 2}h${2 - px}z`;
  };
  const words = TONES.flatMap(([tone, word]) =>
    own.tones[tone] ? `${own.tones[tone]} ${word}` : [],
  );
  const more = countOf(own) - columns * rows;
  return (
    <>
      <svg class="dots" viewBox={`0 0 ${columns * px} ${rows * px}`} role="img">
        <title>{words.join(", ") || "no tasks"}</title>
        {TONES.map(([tone]) => {
          const length = Math.min(own.tones[tone] ?? 0, columns * rows - drawn);
          return (
            length > 0 && <path key={tone} class={tone} d={Array.from({ length }, dot).join("")} />
          );
        })}
      </svg>
      {more > 0 && <small class="dim">and {number(more)} more</small>}
    </>
  );
}

/** Where the chip of a slot was last seen, from the corner of the picture, and on which nodes. */
interface Place {
  readonly x: number;
  readonly y: number;
  readonly on: readonly string[];
  readonly atMs: number;
}
type Places = ReadonlyMap<string, Place>;

/** Lets a chip that is new on its node fly in from the last place of its slot. */
function animateMoves(list: HTMLElement, before: Places): Places {
  const places = new Map<string, Place>();
  const atMs = performance.now();
  const isCalm = matchMedia("(prefers-reduced-motion: reduce)").matches;
  for (const chip of list.querySelectorAll<HTMLElement>("[data-slot]")) {
    const { slot = "", on = "" } = chip.dataset;
    const [x, y, old] = [chip.offsetLeft, chip.offsetTop, before.get(slot)];
    places.set(slot, { x, y, on: [...(places.get(slot)?.on ?? []), on], atMs });
    if (isCalm || old === undefined || old.on.includes(on)) continue;
    const translate = [`${old.x - x}px ${old.y - y}px`, "0 0"];
    chip.animate({ translate }, { duration: MOVE_MS, easing: "ease-in-out" });
  }
  // A slot may be without a task for a moment.
  return new Map([...before.entries().filter(([, old]) => atMs - old.atMs < ABSENT_MS), ...places]);
}
