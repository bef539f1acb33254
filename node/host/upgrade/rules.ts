import { dirname } from "node:path";
import type { NodeView } from "../../../contract/nodes.ts";
import { isBusy, type NodeUpgradeView } from "../../../contract/upgrade.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import { CURRENT_LAUNCHER, VERSIONS_FOLDER } from "../../../runtime/layout.ts";
import type { BuildFacts } from "../systemd/programs.ts";

/* The decisions of a node's upgrade. */

export interface Site {
  /** The folder of the running installation. */
  readonly root: string;
  readonly form: "checkout" | "npm" | "package";
  /** What orch's unit runs; null if that unit has not started this node. */
  readonly launcher: string | null;
}

/** How the installation can be replaced, or else why it cannot, as the end of a sentence. */
export function kindOf({
  root,
  form,
  launcher,
}: Site): { readonly kind: "deb" | "archive" } | { readonly reason: string } {
  if (form === "checkout") return { reason: "it runs from a checkout" };
  if (form === "npm") return { reason: "npm has installed it" };
  if (launcher === null) return { reason: "it does not run under orch's systemd unit" };
  if (root === "/usr/lib/orch" && ["/usr/bin/orch", `${root}/bin/orch`].includes(launcher))
    return { kind: "deb" };
  const isInOpt = root === "/opt/orch" || dirname(root) === VERSIONS_FOLDER;
  if (isInOpt && [CURRENT_LAUNCHER, "/opt/orch/bin/orch", "/usr/local/bin/orch"].includes(launcher))
    return { kind: "archive" };
  return { reason: `its unit runs ${launcher}` };
}

/** Why a node with this data must not install the build; null if it may. */
export function unfitBuild(build: BuildFacts, needed: BuildFacts): Fault | null {
  if (build.version !== needed.version) {
    const message = `The package has orch ${build.version}, and not ${needed.version}`;
    return fault("conflict", message, "Make the package again.");
  }
  const hint = "A cluster cannot go back behind `orch cluster finalize`. Use a newer package.";
  if (build.dataFormat < needed.dataFormat) {
    const message = `The node's data has format ${needed.dataFormat}, but orch ${build.version} reads only formats up to ${build.dataFormat}`;
    return fault("data-newer", message, hint);
  }
  if (build.featureLevel >= needed.featureLevel) return null;
  const message = `The cluster is at feature level ${needed.featureLevel}, but orch ${build.version} supports only level ${build.featureLevel}`;
  return fault("too-old", message, hint);
}

/**
 * Why a node must not restart now; null if it may. `holders` are the other voters and standbys,
 * each with its answer. A node first calls itself busy and then asks them. So if two voters begin
 * at once, at least one of them learns of the other.
 */
export function unsafeMoment(
  holders: readonly {
    readonly node: Pick<NodeView, "name" | "status">;
    readonly answer: Pick<NodeUpgradeView, "phase"> | "silent";
  }[],
): Fault | null {
  for (const { node, answer } of holders) {
    if (typeof answer === "object" && isBusy(answer.phase)) {
      const hint = "Wait until that upgrade has ended, and run the command again.";
      return fault("conflict", `Node ${node.name} is being upgraded right now`, hint);
    }
    if (answer === "silent" || node.status === "down" || node.status === "suspect") {
      const message = `Node ${node.name} holds the log and does not answer, so a restart of another node could end the quorum`;
      return fault("unreachable", message, "Run the command again when that node is ready.");
    }
  }
  return null;
}

export type Abilities = Pick<
  NodeView,
  "status" | "version" | "driver" | "engineLostAt" | "overlay"
>;

/** What the installer sees of the node. */
export interface Look {
  /** What the node says itself; null if it does not answer. */
  readonly local: { readonly version?: string; readonly ready?: boolean } | null;
  /** What the manager says about it, asked through the node; null without an answer. */
  readonly record: Abilities | null;
}

/** Why the node is not healthy, as the end of a sentence; null if it is. */
export function ailment(
  { local, record }: Look,
  version: string,
  before: Abilities | null,
): string | null {
  if (local === null) return "it does not answer";
  if (local.version !== version) return `it runs ${local.version}`;
  if (record === null) return "it reaches no manager";
  if (record.version !== version || record.status === "down" || record.status === "suspect")
    return "the manager does not count it as up";
  if (local.ready !== true) return "it has not caught up with the log";
  const drivers = record.driver?.split(",") ?? [];
  const lost = before?.driver?.split(",").find((name) => name !== "" && !drivers.includes(name));
  if (lost !== undefined) return `it has lost the driver ${lost}`;
  if (before?.engineLostAt === null && record.engineLostAt !== null)
    return "it does not reach its Docker engine";
  if (before?.overlay?.status === "on" && record.overlay?.status === "off")
    return `its overlay is off (${record.overlay.reason})`;
  return null;
}
