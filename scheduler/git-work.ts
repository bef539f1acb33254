import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import { same } from "../state/equal.ts";
import type { NodeId } from "../state/ids.ts";
import type { NodeRecord } from "../state/nodes/node-record.ts";
import { isWorker } from "../state/nodes/role.ts";
import { datedHeads, hasExpired, previewHeads } from "../state/apply/git/previews.ts";
import {
  type Branch,
  isPending,
  type Listing,
  type Repository,
  repositoryOfBranch,
  type Run,
} from "../state/git/repository.ts";

/* Decides what the manager's node does next for the repositories. */

type State = Pick<ClusterState, "repositories" | "branches" | "nodes">;

export interface Work {
  readonly repository: Repository;
  readonly branch: Branch;
  readonly run: Run;
  readonly builder: NodeRecord;
}

/** Whether a listing would change anything. Most do not, and stay out of the log. */
export function isNews(
  state: State,
  old: Repository,
  listing: Listing | null,
  nowMs: Millis,
): boolean {
  const previews = state.branches
    .where(repositoryOfBranch, old.job)
    .filter(({ job }) => job !== old.job);
  if (listing === null) return previews.some((each) => hasExpired(old, each, nowMs));
  const next = { ...old, ...listing, heads: datedHeads(old, listing, nowMs) };
  const wanted = previewHeads(next, previews, nowMs);
  return (
    !same(next, old) || previews.some((it) => wanted.every(({ branch }) => branch !== it.branch))
  );
}

/**
 * Returns the attempts to begin: one for each builder, and followed branches before previews.
 * `busy` has the builders of the attempts that this manager has begun, by their jobs. Any other run
 * that is `building` has lost its manager.
 */
export function dueWork(
  state: State,
  busy: ReadonlyMap<string, NodeId>,
  manager: NodeId,
  nowMs: Millis,
): readonly Work[] {
  const taken = new Set(busy.values());
  return [...state.branches.values()]
    .toSorted((a, b) => Number(a.job !== a.of) - Number(b.job !== b.of) || idOf(a) - idOf(b))
    .flatMap((branch) => {
      const [repository, run] = [state.repositories.get(branch.of), branch.runs.find(isPending)];
      if (repository === undefined || run === undefined || busy.has(branch.job)) return [];
      const isListed = repository.followed !== null && repository.failure === null;
      if (!isListed || repository.pause !== null || nowMs < run.dueAtMs) return [];
      // A preview waits for the best builder, but must not hold up a followed branch.
      const avoided = branch.job === branch.of ? taken : new Set<NodeId>();
      const builder = chooseBuilder(state, repository, run, { manager, avoided });
      if (builder === undefined || taken.has(builder.id)) return [];
      taken.add(builder.id);
      return { repository, branch, run, builder };
    });
}

function idOf({ runs }: Branch): number {
  return runs[0]?.id ?? 0;
}

/** A worker never builds, because it would get the job's source, variables and token. */
export function canBuild(node: NodeRecord): boolean {
  const hasEngine = node.drivers.includes("docker") && node.engineLostAtMs === null;
  return hasEngine && node.liveness === "ready" && !isWorker(node) && !node.leaving;
}

/** The earlier criteria weigh more. */
function chooseBuilder(
  state: State,
  repository: Repository,
  run: Run,
  { manager, avoided }: { readonly manager: NodeId; readonly avoided: ReadonlySet<NodeId> },
): NodeRecord | undefined {
  const withCache = state.branches
    .where(repositoryOfBranch, repository.job)
    .flatMap(({ runs }) => runs.filter(({ version }) => version !== null))
    .toSorted((a, b) => b.id - a.id)[0]?.node;
  const scoreOf = (node: NodeRecord): number =>
    [
      run.status !== "queued" || node.id !== run.node,
      node.diskPressure === null && node.degradation === undefined,
      node.name === repository.builder,
      node.availability === undefined,
      !avoided.has(node.id),
      node.id === withCache,
      node.id !== manager,
    ].reduce((score, isMet) => 2 * score + Number(isMet), 0);
  return [...state.nodes.values()]
    .filter(canBuild)
    .toSorted(
      (a, b) => scoreOf(b) - scoreOf(a) || b.resources.memoryMib - a.resources.memoryMib,
    )[0];
}
