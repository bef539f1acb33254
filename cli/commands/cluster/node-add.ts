import { OrchError } from "../../../lib/errors.ts";
import { Addition, type Named, type Report } from "../../add/add.ts";
import { findDestination } from "../../add/destination.ts";
import { Dialog } from "../../add/dialog.ts";
import { Supply } from "../../add/supply.ts";
import { type GlobalFlags, timeoutOf } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { note, print, printFault, printJson } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { printNodes } from "../../output/views.ts";
import { parseSshTarget, sshUrl } from "../../ssh/target.ts";

export interface AddFlags extends GlobalFlags {
  readonly package?: readonly string[];
  readonly installDocker?: true;
  readonly newCluster?: string;
  readonly force?: true;
  readonly worker?: true;
}

/** With these, the node would not be the service that this command sets up and finds again. */
const OWN_SETTINGS = /^--(data-dir|config|token|token-file|detach|ephemeral|(no-)?service)(=|$)/;

/** `orch node add MACHINE… [-- SETTINGS]` */
export async function nodeAdd(words: readonly string[], flags: AddFlags): Promise<void> {
  const { machines, settings } = splitWords(words);
  const { json = false, quiet = false, installDocker = false, force = false } = flags;
  const to = findDestination(flags, flags.newCluster);
  const isWorker = flags.worker === true;
  if (isWorker && to.kind === "new") {
    const hint =
      "First add a machine without --worker, or name a cluster with --context or --host.";
    throw usageError("A worker cannot create a cluster", hint);
  }
  const supply = await Supply.of(flags.package ?? []);
  const progress = new Progress({ json, quiet });
  const dialog = new Dialog(progress);
  const addition = new Addition(to, { supply, dialog, installDocker, force, isWorker, settings });
  try {
    const report = await addition.run(machines, timeoutOf(flags));
    progress.close();
    const added = report.machines.filter(({ outcome }) => !["failed", "skipped"].includes(outcome));
    if (json) printJson(report);
    else if (quiet) for (const { machine } of added) print(machine);
    else {
      const nodes = await addition.nodes();
      if (nodes !== null) printNodes(nodes.toSorted((a, b) => (a.name < b.name ? -1 : 1)));
      if (to.kind === "new" && report.context !== null)
        note(`Commands now go to this cluster. Its context is "${report.context}".`);
    }
    throwFailures(report, json);
  } finally {
    progress.close();
    addition.close();
  }
}

function splitWords(words: readonly string[]): { machines: Named[]; settings: string[] } {
  const at = words.findIndex((word) => word.startsWith("-"));
  const [names, settings] = at < 0 ? [words, []] : [words.slice(0, at), words.slice(at)];
  if (names.length === 0)
    throw usageError("No machine is named", "Name it before `--`, such as root@one.");
  const own = OWN_SETTINGS.exec(settings.find((word) => OWN_SETTINGS.test(word)) ?? "")?.[1];
  if (own !== undefined) {
    const hint = "Leave it out, or run `orch node init` or `orch node join` on the machine.";
    throw usageError(`A node that is added this way cannot have --${own}`, hint);
  }
  const machines = new Map<string, Named>();
  for (const name of names) {
    const target = parseSshTarget(name);
    if (target.path !== null)
      throw usageError(
        `The machine "${name}" has a path`,
        "Name it as user@host or user@host:port.",
      );
    machines.set(sshUrl(target), { name, target });
  }
  return { machines: [...machines.values()], settings };
}

/** The last failure decides the exit code. */
function throwFailures({ machines }: Report, json: boolean): void {
  const faults = machines.flatMap((result) => (result.outcome === "failed" ? result.fault : []));
  const last = faults.pop();
  if (!json) for (const each of faults) printFault(each, false);
  if (last !== undefined) throw new OrchError(last);
}
