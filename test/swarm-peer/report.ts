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
  const times = all.flatMap(({ step: { title }, swarm, orch }) => {
    const cells = [swarm, orch].map(({ elapsedMs }) => `${(elapsedMs / 1000).toFixed(1)} s`);
    return title === undefined ? [] : [[title, ...cells]];
  });
  return [
    table(["docker", ...KINDS, "notes"], [...rows, total]),
    reasons.map((reason, at) => `${at + 1}. ${reason}`).join("\n"),
    times.length === 0 ? "" : table(["time", "Swarm", "orch"], times),
  ].join("\n\n");
}
