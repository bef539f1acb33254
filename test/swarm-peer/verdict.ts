import type { OrchFinished } from "../fixtures/orch-process.ts";
import type { Step } from "./step.ts";

export interface Verdict {
  readonly kind: "same" | "different" | "refused" | "unexpected";
  /** The reasons. If the result is unexpected, these are the lines that nothing explains. */
  readonly notes: readonly string[];
}

/** Ids, times and addresses, which differ even between two Swarms. */
const MASKS: readonly (readonly [RegExp, string])[] = [
  // Go's zero time stays, because it shows that a field is missing.
  [/2\d{3}-\d\d-\d\d[T ][\d:.]+(Z| ?[+-][\d:]+( UTC)?)/gi, "<time>"],
  [/(\d+|less than a|about an?) (second|minute|hour)s? ago/gi, "<time> ago"],
  [/(?<=\.Version\.Index = )[1-9]\d*|(?<=\.PID = )[1-9]\d*/g, "<number>"],
  [/\b([\da-f]{64}|[\da-z]{25})\b/g, "<id>"],
  [
    /\b(?=[a-z]*\d)[\da-z]{12}\b|^[a-z]{12}(?=$| {2})|\b[a-z]{12}(?=@)|(?<=ID = ")[a-z]{12}\b/g,
    "<short id>",
  ],
  [/\b10(\.\d+){3}(\/\d+)/g, "<address>/<bits>"],
  [/\b10(\.\d+){3}\b/g, "<address>"],
  [/\/\S*\/om-\w+/g, "<folder>"],
  // The width of a column depends on the times in it.
  [/[ \t]+/g, " "],
];

function flatten(path: string, value: unknown): string[] {
  const entries = typeof value === "object" && value !== null ? Object.entries(value) : [];
  if (entries.length === 0) return [`${path} = ${JSON.stringify(value)}`];
  if (!Array.isArray(value)) entries.sort(([a], [b]) => (a < b ? -1 : 1));
  return entries.flatMap(([key, inner]) => flatten(`${path}.${key}`, inner));
}

/** JSON becomes one line for each value, so that a difference can name a single field. */
function split(text: string): string[] {
  try {
    return flatten("", JSON.parse(text));
  } catch {
    return text === "" ? [] : text.trimEnd().split("\n");
  }
}

function linesOf({ stdout, stderr, code }: OrchFinished): string[] {
  return [...split(stdout), ...split(stderr).map((line) => `stderr: ${line}`), `exit ${code}`].map(
    (line) => MASKS.reduce((text, [from, to]) => text.replaceAll(from, to), line).trim(),
  );
}

/** The lines that only one side has. A line that has moved is missing on both sides. */
function changes(swarm: readonly string[], orch: readonly string[]): string[] {
  const found: string[] = [];
  let at = 0;
  const added = (end: number): string[] => orch.slice(at, end).map((line) => `+ ${line}`);
  for (const line of swarm) {
    const match = orch.indexOf(line, at);
    found.push(...(match < 0 ? [`- ${line}`] : added(match)));
    if (match >= 0) at = match + 1;
  }
  return [...found, ...added(orch.length)];
}

function unexpected(what: string, result: OrchFinished): Verdict {
  return { kind: "unexpected", notes: [what, ...linesOf(result)] };
}

/** Compares the output, the error output and the exit code of one step. */
export function judge(step: Step, swarm: OrchFinished, orch: OrchFinished): Verdict {
  if (step.kind === "refused") {
    const [reason] = /orch does not support .*?, because .*?\.(?=\s)/.exec(orch.stderr) ?? [];
    if (reason !== undefined && orch.code !== 0) return { kind: "refused", notes: [reason] };
    return unexpected("orch does not refuse this by name:", orch);
  }
  if ((swarm.code !== 0) !== (step.kind === "fails"))
    return unexpected("The step is wrong about Swarm:", swarm);
  if (step.kind === "setup")
    return orch.code === 0 ? { kind: "same", notes: [] } : unexpected("It fails on orch:", orch);
  const changed = changes(linesOf(swarm), linesOf(orch));
  const used = step.differences.filter(({ lines }) => changed.some((line) => lines.test(line)));
  const rest = changed.filter((line) => !used.some(({ lines }) => lines.test(line)));
  if (rest.length > 0) return { kind: "unexpected", notes: rest };
  return { kind: used.length === 0 ? "same" : "different", notes: used.map(({ how }) => how) };
}
