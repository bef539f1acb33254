import type { ClusterView } from "../../contract/cluster.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { isBusy, type NodeUpgradeView } from "../../contract/upgrade.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { listInWords, someInWords } from "../../lib/words.ts";
import type { Target } from "../packages/own-copy.ts";
import type { PackageFile } from "../packages/package-file.ts";
import { commandByHand, KINDS } from "./by-hand.ts";

/* What `orch cluster upgrade` decides before it touches a node. */

export type Member = Pick<NodeView, "id" | "name" | "status" | "version">;

export interface Surveyed {
  readonly node: Member;
  readonly view: NodeUpgradeView;
}

export interface Step {
  readonly node: Member;
  readonly file: PackageFile;
}

export interface Plan {
  /** They have the version already. */
  readonly done: readonly Member[];
  /** They are installing it right now, for an earlier command or for another person's. */
  readonly underWay: readonly Member[];
  readonly steps: readonly Step[];
  /** A person must upgrade these. `advice` says why and how. */
  readonly manual: readonly { readonly node: Member; readonly advice: string }[];
}

export const UNCHANGED = "No node was changed";

/** Why these files cannot be one upgrade; null if they can. */
export function mixedFiles(files: readonly PackageFile[]): Fault | null {
  if (new Set(files.map(({ version }) => version)).size === 1) return null;
  const list = listInWords(files.map(({ path, version }) => `${path} has ${version}`));
  const hint = "Use the files of one run of `npm run package`.";
  return fault("invalid", `The packages are of different builds: ${list}`, hint);
}

/** Why the cluster cannot be upgraded now; null if it can. */
export function unfitCluster(
  cluster: Pick<ClusterView, "quorum">,
  nodes: readonly Member[],
): Fault | null {
  const down = nodes.filter(({ status }) => status === "down").map(({ name }) => name);
  if (down.length > 0) {
    const message = `${down.length === 1 ? `Node ${down[0]} is` : `The nodes ${someInWords(down)} are`} down. ${UNCHANGED}`;
    const hint = "Start every node first. `orch node rm NODE` removes one that is gone for good.";
    return fault("conflict", message, hint, { down });
  }
  if (cluster.quorum) return null;
  const hint = "`orch cluster status` shows which voters do not answer.";
  return fault("no-manager", `The cluster has no quorum. ${UNCHANGED}`, hint);
}

/** The packages that the nodes need to get to `version`. */
export function neededTargets(surveyed: readonly Surveyed[], version: string): readonly Target[] {
  const views = surveyed.flatMap(({ view }) =>
    view.running === version || isBusy(view.phase) ? [] : view,
  );
  return (["deb", "archive"] as const).flatMap((kind) =>
    (["amd64", "arm64"] as const)
      .filter((architecture) =>
        views.some((view) => view.installation.kind === kind && view.architecture === architecture),
      )
      .map((architecture) => ({ kind, architecture })),
  );
}

/** Says what happens to each node, or why nothing may happen. All `files` have `version`. */
export function planUpgrade(
  surveyed: readonly Surveyed[],
  files: readonly PackageFile[],
  version: string,
): Plan | Fault {
  const [done, underWay]: [Member[], Member[]] = [[], []];
  const steps: Step[] = [];
  const manual: { node: Member; advice: string }[] = [];
  const missing = new Map<string, string[]>();
  for (const { node, view } of surveyed) {
    if (isBusy(view.phase)) {
      const message = `Node ${node.name} is being upgraded to ${view.target}. ${UNCHANGED}`;
      if (view.target !== version) return fault("conflict", message, "Wait until that has ended.");
      underWay.push(node);
    } else if (view.running === version) done.push(node);
    else if (view.installation.kind === "manual") {
      const { reason } = view.installation;
      const advice = `Node ${node.name} cannot upgrade itself, because ${reason}. Copy the package there, and run:\n  ${commandByHand(files, view)}`;
      manual.push({ node, advice });
    } else {
      const { kind } = view.installation;
      const file = files.find(
        (each) => each.kind === kind && each.architecture === view.architecture,
      );
      const what = `${KINDS[kind]} for ${view.architecture}`;
      if (file === undefined) missing.set(what, [...(missing.get(what) ?? []), node.name]);
      else steps.push({ node, file });
    }
  }
  if (missing.size === 0) return { done, underWay, steps, manual };
  const needs = [...missing].map(([what, names]) => `a ${what} (${someInWords(names)})`);
  const given = listInWords(files.map((file) => `a ${KINDS[file.kind]} for ${file.architecture}`));
  const message = `The nodes need ${listInWords(needs)}, but you gave only ${given}. ${UNCHANGED}`;
  const hint = "`npm run package` makes all of them. Name them all: dist/*.deb dist/*.tar.gz";
  return fault("invalid", message, hint, { missing: Object.fromEntries(missing) });
}

/** The step to do next. The manager comes last, so that the cluster changes it only once. */
export function nextStep(steps: readonly Step[], manager: string | null): Step | undefined {
  return steps.find(({ node }) => node.id !== manager) ?? steps[0];
}

/** A version may fail after its machine has stopped watching it. Null if no such node is down. */
export function lostNodes(nodes: readonly Member[], version: string): Fault | null {
  const down = nodes
    .filter((node) => node.status === "down" && node.version === version)
    .map(({ name }) => name);
  if (down.length === 0) return null;
  const message = `The upgrade stopped, because ${someInWords(down)} went down with version ${version}`;
  const hint = "`journalctl -u orch` there says why. When all nodes are up, run the command again.";
  return fault("rollout-failed", message, hint, { down });
}
