import { isVoter } from "../../consensus/membership.ts";
import type { Drill } from "./options.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

/** Drills in which a node runs from an older copy of a disk. */

/** How long a node needs to start and to take part again. */
const STARTED_MS = 5_000;
/** Longer than an election with the slowest disks and links. */
const ELECTED_MS = 12_000;
/** How many writes are acknowledged after the copy was made. */
const WRITES = 3;

interface Cast {
  readonly manager: SimHost;
  readonly voter: SimHost;
}

/**
 * Commits writes on a bare quorum only, and rolls back the disk of one voter in that quorum to an
 * older copy. Then the power fails. Afterwards, the voters that lack the writes can reach only the
 * rolled-back voter. With its vote they could elect a manager, and the writes would be lost. The
 * rest of the quorum can only tell that voter what it has forgotten.
 */
export function goBack(
  world: SimWorld,
  drill: Drill,
  { manager, voter }: Cast,
  write: () => boolean,
): void {
  const isRunning = drill.endsWith("ran");
  if (!isRunning) world.crash(voter, drill, 100);
  const copy = voter.disk.copy();
  world.until(world.queue.nowMs + STARTED_MS);
  const raft = manager.node?.isManager === true ? manager.node.replica.raft : undefined;
  if (raft === undefined) return;
  // A voter that was leaving may have left meanwhile. It never starts again.
  if (manager.node?.replica.state.nodes.has(voter.id) === false) return;
  const voters = world
    .running()
    .filter(({ node }) => isVoter(raft.membership, node?.replica.raftId ?? 0));
  const most = Math.floor(voters.length / 2);
  const behind = voters.filter((host) => host !== manager && host !== voter).slice(-most);
  for (const host of behind) world.isolate(host);
  for (let i = 0; i < WRITES; i++) if (!write()) return;
  for (const host of world.running()) if (!behind.includes(host)) world.crash(host, drill, 1_000);
  world.goBack(voter, copy);
  for (const host of behind) {
    for (const other of [voter, ...behind]) world.network.join(host.id, other.id);
  }
  world.until(world.queue.nowMs + ELECTED_MS);
  if (voter.hasOldDisk)
    throw new Violation("old disks", `nobody noticed that the disk of ${voter.id} went back`);
}

/**
 * Starts a clone of a voter from a copy of its disk. If `isAlone`, the original is unreachable, so
 * the clone can be detected only because it lacks the original's later writes. The clone must end,
 * and the original and the manager must keep running.
 */
export function clone(
  world: SimWorld,
  isAlone: boolean,
  { manager, voter }: Cast,
  write: () => boolean,
): void {
  const { life } = voter;
  const term = manager.node?.replica.raft.term;
  const copy = voter.disk.copy();
  if (!write()) return;
  world.until(world.queue.nowMs + STARTED_MS);
  // A repeated request needs no entry. A copy that lacks nothing can't be told from its original.
  if (isAlone && voter.disk.durable.tally.write === copy.durable.tally.write) return;
  if (isAlone) world.isolate(voter);
  const made = world.startClone(voter, copy);
  world.until(world.queue.nowMs + STARTED_MS);
  if (made.isUp) throw new Violation("old disks", `a clone of ${voter.id} runs beside it`);
  const isLeading = manager.node?.isManager === true && manager.node.replica.raft.term === term;
  if (voter.life !== life || !isLeading)
    throw new Violation("old disks", `a clone of ${voter.id} disturbed the cluster`);
}
