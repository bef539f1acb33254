import type { Finding } from "../../contract/page.ts";
import type { Condition } from "../../contract/conditions.ts";
import { shellLine } from "../../lib/shell.ts";

/** Writes a command of orch, which reaches the same cluster as this process. */
export type Orch = (...words: readonly string[]) => string;

/** `start` is the program with its flags. */
export function orchWith(start: readonly string[]): Orch {
  return (...words) => shellLine([...start, ...words]);
}

let clusterFlags: readonly string[] = [];

/** Printed commands repeat these flags. Otherwise a remedy could reach another cluster. */
export function rememberCluster(
  flags: Partial<Record<"host" | "context" | "tokenFile", string>>,
): void {
  const named = {
    "--host": flags.host,
    "--context": flags.context,
    "--token-file": flags.tokenFile,
  };
  clusterFlags = Object.entries(named).flatMap(([flag, value]) => (value ? [flag, value] : []));
}

/** The program with the flags that choose this command's cluster. */
export function ownCommand(): readonly string[] {
  return ["orch", ...clusterFlags];
}

export function commandsOf(
  { diagnosis, remedy }: Pick<Condition, "diagnosis" | "remedy">,
  orch: Orch = orchWith(ownCommand()),
): Finding["commands"] {
  return [diagnosis, remedy].flatMap((each) =>
    each ? { purpose: each.purpose, command: orch(...each.arguments) } : [],
  );
}
