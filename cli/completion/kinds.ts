export type NameKind = "job" | "service" | "node";

const BOTH: readonly NameKind[] = ["job", "service"];

/** What a value names, by its name in the help. A key with a command is an exception. */
const KINDS: ReadonlyMap<string, readonly NameKind[]> = new Map([
  ["job", ["job"]],
  ["ps job", BOTH],
  ["stats job", BOTH],
  ["target", BOTH],
  ["target=n", BOTH],
  ["service", ["service"]],
  ["job.service", ["service"]],
  ["task", ["service"]],
  ["network check from", ["service"]],
  ["why-unreachable from", ["service"]],
  ["node", ["node"]],
  // These are services of the Compose file, which the cluster may not have.
  ["build service", []],
  ["run service", []],
  ["plan service", []],
]);

/** Which names of the cluster fit `value`, an argument or an option's value of `command`. */
export function kindsOf(command: string, value: string): readonly NameKind[] {
  return KINDS.get(`${command} ${value}`) ?? KINDS.get(value) ?? [];
}
