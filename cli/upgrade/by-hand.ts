import { basename } from "node:path";
import type { ClusterView } from "../../contract/cluster.ts";
import type { NodeUpgradeView } from "../../contract/upgrade.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { shellLine } from "../../lib/shell.ts";
import { OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import type { PackageFile } from "../packages/package-file.ts";

/* The steps that a person takes where the cluster cannot upgrade itself. */

type Kind = PackageFile["kind"];

export const KINDS: Readonly<Record<Kind, string>> = { deb: ".deb", archive: ".tar.gz" };

/**
 * The steps for a cluster that must upgrade with all nodes stopped; null if it upgrades node by
 * node. Reads only what every release reports.
 */
export function fullStopSteps(
  { log, upgrade }: Pick<ClusterView, "log"> & Partial<Pick<ClusterView, "upgrade">>,
  files: readonly PackageFile[],
): Fault | null {
  const level = log.featureLevel;
  if (level >= OLDEST_SHARED_LEVEL) return null;
  const head = `The cluster is at feature level ${level}, and only one at level ${OLDEST_SHARED_LEVEL} upgrades node by node. No node was changed`;
  if (upgrade?.outdated.length === 0 && upgrade.level >= OLDEST_SHARED_LEVEL) {
    const hint = "Run `orch cluster finalize` with the nodes' orch, and then this command again.";
    return fault("too-old", head, hint, { level });
  }
  const commands = (["deb", "archive"] as const)
    .filter((kind) => files.length === 0 || files.some((file) => file.kind === kind))
    .map((kind) => {
      const [install, orch] = installation(files, kind);
      return `     ${install} && ${orch} node start --service`;
    });
  const message = `${head}
All nodes must stop together. Their tasks keep running, except those with \`at-most-one\`.
A task that ends meanwhile starts again only after the upgrade, so do not restart Docker or a machine.
1. With the orch that the nodes run, check that \`orch node ls\` shows all as ready, and make a backup:
     orch cluster backup FILE --passphrase-file PASSPHRASE_FILE
2. Copy the new package to every machine.${files.length === 0 ? " `npm run package` makes it." : ""}
3. Stop the node on every machine, as root (for 0.1.0, end its process):
     orch node stop --for-restart
4. When all have stopped, run ${commands.length > 1 ? "one of these" : "this"} on every machine, as root:
${commands.join("\n")}
   The first nodes report that they wait for the others. They go on by themselves.`;
  const hint =
    "Once most voters run the new version, the cluster raises its level, and you cannot go back.";
  return fault("too-old", message, hint, { level });
}

/** The shell command that installs one of the packages on a machine, and restarts its node. */
export function commandByHand(files: readonly PackageFile[], view: NodeUpgradeView): string {
  const site = view.installation.kind === "manual" ? view.installation : null;
  const fitting = files.filter(({ architecture }) => architecture === view.architecture);
  const hasOnlyArchives = fitting.length > 0 && fitting.every(({ kind }) => kind === "archive");
  const [install, orch] = installation(
    fitting,
    site?.optedOut ?? (hasOnlyArchives ? "archive" : "deb"),
  );
  const isUsual = site === null || site.dataDir === "/var/lib/orch";
  const folder = isUsual ? "" : ` ${shellLine(["--data-dir", site.dataDir])}`;
  // `--service` leaves a node alone whose unit stays the same.
  const restart = site?.optedOut === "archive" ? " && systemctl restart orch" : "";
  if (site?.canBeService !== false)
    return `${install} && ${orch} node start --service${folder}${restart}`;
  return `${install} && ${orch} node stop --for-restart${folder} && ${orch} node start --detach${folder}`;
}

/** The command that installs a package of this kind, and the path of its orch. */
function installation(files: readonly PackageFile[], kind: Kind): readonly [string, string] {
  const [file, another] = files.filter((each) => each.kind === kind);
  const isKnown = file !== undefined && another === undefined;
  const name = isKnown ? shellLine([`./${basename(file.path)}`]) : `./PACKAGE${KINDS[kind]}`;
  if (kind === "deb") return [`apt install ${name}`, "/usr/bin/orch"];
  return [
    `mkdir -p /opt/orch && tar -xf ${name} -C /opt/orch --strip-components 1 && ln -sf /opt/orch/bin/orch /usr/local/bin/orch`,
    "/opt/orch/bin/orch",
  ];
}
