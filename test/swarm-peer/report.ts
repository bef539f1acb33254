import type { Result } from "./pair.ts";
import { commandOf } from "./step.ts";

const KINDS = ["same", "different", "refused", "unexpected"] as const;

function table(head: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  return [head, head.map(() => "---"), ...rows].map((row) => `| ${row.join(" | ")} |`).join("\n");
}

function counts(results: readonly Result[]): number[] {
  return KINDS.map((kind) => results.filter(({ verdict }) => verdict.kind === kind).length);
}

function reasonsOf(results: readonly Result[]): string[] {
  const expected = results.filter(({ verdict }) => verdict.kind !== "unexpected");
  return [...new Set(expected.flatMap(({ verdict }) => verdict.notes))];
}

/** Each cost is followed by its multiple of the same cost in the first size. */
function sizeTable(results: readonly Result[]): string {
  const rows = results.map((result) => {
    const { step, swarm, orch } = result;
    const first = results.find((each) => each.step.title === step.title) ?? result;
    const cell = (of: (each: Result) => number, unit: string): string => {
      const isCompared = first !== result && of(first) > 0;
      return `${Math.round(of(result))}${unit}${isCompared ? ` (${(of(result) / of(first)).toFixed(1)}×)` : ""}`;
    };
    return [
      step.title ?? "",
      cell((each) => each.step.size ?? 0, ""),
      cell((each) => each.swarm.elapsedMs, " ms"),
      cell((each) => each.orch.elapsedMs, " ms"),
      (orch.elapsedMs / swarm.elapsedMs).toFixed(2),
      cell((each) => each.cost.processorMs, " ms"),
      cell((each) => each.cost.logBytes, " B"),
    ];
  });
  const head = ["stack", "services", "Swarm", "orch", "orch / Swarm", "node's processor", "log"];
  return rows.length === 0 ? "" : table(head, rows);
}

/** Markdown: how many steps of each command had which verdict, the reasons, and the times. */
export function report(all: readonly Result[]): string {
  const results = all.filter(({ step }) => step.kind !== "setup");
  const commands = [...Map.groupBy(results, ({ step }) => commandOf(step))].toSorted(([a], [b]) =>
    a.localeCompare(b),
  );
  const reasons = reasonsOf(commands.flatMap(([, own]) => own));
  const rows = commands.map(([command, own]) => {
    const numbers = reasonsOf(own).map((reason) => reasons.indexOf(reason) + 1);
    return [`\`${command}\``, ...counts(own).map((count) => count || ""), numbers.join(", ")];
  });
  const total = [`${commands.length} commands, ${results.length} steps`, ...counts(results), ""];
  const times = all.flatMap(({ step: { title, size }, swarm, orch }) => {
    const cells = [swarm, orch].map(({ elapsedMs }) => `${(elapsedMs / 1000).toFixed(1)} s`);
    return title === undefined || size !== undefined ? [] : [[title, ...cells]];
  });
  return [
    table(["docker", ...KINDS, "notes"], [...rows, total]),
    reasons.map((reason, at) => `${at + 1}. ${reason}`).join("\n"),
    times.length === 0 ? "" : table(["time", "Swarm", "orch"], times),
    sizeTable(all.filter(({ step }) => step.size !== undefined)),
  ].join("\n\n");
}
