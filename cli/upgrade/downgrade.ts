import { type Fault, fault } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { BundleFacts } from "../packages/bundle-facts.ts";
import type { PackageFile } from "../packages/package-file.ts";
import { type Surveyed, UNCHANGED } from "./plan.ts";

/* Finds the nodes that an upgrade would take back to an older build. */

type Running = Readonly<Record<"name" | "version", string>>;

/** Why a copy of this orch may take a node back; null if every node is known not to be newer. */
export function possibleDowngrade(
  surveyed: readonly Surveyed[],
  own: Omit<BundleFacts, "debian">,
): Fault | null {
  const newer = newerNodes(surveyed, own.version, ({ version }, sourceTime) => {
    // An id is a commit, followed by a hash if there were changes on top of it.
    const [commit = "", changes] = version.replace(/.*\+/, "").split(".");
    if (own.history.includes(commit)) return changes !== undefined && commit === own.history[0];
    const wouldGitKnow = own.hasFullHistory && commit !== "src";
    return wouldGitKnow || sourceTime === undefined || sourceTime >= own.sourceTime;
  });
  if (newer.length === 0) return null;
  const message = `This orch is ${own.version}, which may be older than the build on ${listOf(newer)}. ${UNCHANGED}`;
  const hint = "Install a newer orch here, or add --allow-downgrade to send this one.";
  return fault("conflict", message, hint, { newer });
}

/** The warning for a package that is known to be older than a node's build; otherwise null. */
export function downgradeWarning(surveyed: readonly Surveyed[], file: PackageFile): string | null {
  const isLater = (_: Running, sourceTime = ""): boolean => sourceTime > (file.sourceTime ?? "");
  const newer = newerNodes(surveyed, file.version, isLater);
  if (newer.length === 0) return null;
  return `Warning: This is a downgrade. The package has ${file.version}, which is older than the build on ${listOf(newer)}.`;
}

/** `isNewerBuild` decides about other builds of the same release. */
function newerNodes(
  surveyed: readonly Surveyed[],
  target: string,
  isNewerBuild: (running: Running, sourceTime: string | undefined) => boolean,
): readonly Running[] {
  return surveyed.flatMap(({ node, view }) => {
    const running = { name: node.name, version: view.running };
    const [theirs = "", ours = ""] = [running.version, target].map((each) => each.split("+")[0]);
    const order = theirs.localeCompare(ours, "en", { numeric: true });
    if (order < 0 || running.version === target) return [];
    return order > 0 || isNewerBuild(running, view.sourceTime) ? running : [];
  });
}

function listOf(nodes: readonly Running[]): string {
  return someInWords(nodes.map(({ name, version }) => `${name} (${version})`));
}
