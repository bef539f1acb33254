import { present } from "../../lib/assert.ts";
import { decodeMessage, encodeMessage } from "../../node/network/wire.ts";
import type { NodeMessage } from "../../node/core/message.ts";
import type { Request } from "../../node/core/request.ts";
import type { NodeId } from "../../state/ids.ts";
import { diskAt, forgedOrders, forgedRaft } from "../fixtures/forged-messages.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

/**
 * A drill in which a member that is not a voter attacks the cluster. It sends all other nodes
 * messages that only voters or the manager may send.
 */

const EVERY_MS = 250;
/**
 * How long the attack lasts. This is longer than an election takes, so the drill would notice that
 * the manager was replaced.
 */
const ATTACK_MS = 5_000;
/** More attacking workers would only make a large run slow. */
const ATTACKERS_MAX = 4;

/**
 * Runs the attack and checks that it has no effect: the manager keeps leading in its term, and no
 * node's process ends.
 */
export function attack(world: SimWorld, manager: SimHost): void {
  const hostile = world.running().find((host) => !votes(world, host.id));
  if (hostile === undefined) return;
  const term = manager.node?.replica.raft.term;
  const before = world.running().map((host) => ({ host, life: host.life }));
  const endMs = world.queue.nowMs + ATTACK_MS;
  while (world.queue.nowMs < endMs) {
    for (const target of world.running()) {
      if (target !== hostile) forge(hostile, target, world.sessionOf(target.id));
    }
    world.until(world.queue.nowMs + EVERY_MS);
    const ended = before.find(({ host, life }) => !host.isUp || host.life !== life);
    if (ended !== undefined) {
      throw new Violation(
        "authority",
        `${ended.host.id} ended because of a message from ${hostile.id}`,
      );
    }
    const isLeading = manager.node?.isManager === true && manager.node.replica.raft.term === term;
    if (!isLeading) {
      throw new Violation("authority", `${hostile.id} deposed ${manager.id}`);
    }
  }
}

/**
 * Lets all workers lie about every other node, and forward what only full members may. No node may
 * end, be declared down or change its role, and the manager must stay.
 */
export function attackAsWorkers(world: SimWorld, workers: readonly SimHost[]): void {
  const standing = (): string =>
    JSON.stringify(
      world.running().map(({ id, life, node }) => {
        const records = node?.isManager === true ? [...node.replica.state.nodes.values()] : [];
        return [id, life, records.map((each) => [each.liveness, each.role, each.leaving])];
      }),
    );
  const before = standing();
  const targets = world.running().filter((host) => !workers.includes(host));
  for (let ms = 0; ms < ATTACK_MS; ms += 2 * EVERY_MS) {
    for (const worker of workers.slice(0, ATTACKERS_MAX)) {
      for (const target of targets) {
        forge(worker, target, world.sessionOf(target.id));
        for (const message of lies(worker, target, [...world.hosts.keys()], ms))
          target.deliver({ kind: "message", from: worker.id, message });
      }
    }
    world.until(world.queue.nowMs + 2 * EVERY_MS);
    if (standing() !== before)
      throw new Violation("confined", `workers changed ${before} to ${standing()}`);
  }
}

function lies(worker: SimHost, target: SimHost, ids: readonly NodeId[], n: number): NodeMessage[] {
  const key = `forged-${worker.id}-${target.id}-${n}`;
  const requests: Request[] = [
    { kind: "read", query: { kind: "token" }, stale: false },
    { kind: "transfer", node: null },
    { kind: "write", key, command: { kind: "node-role", node: worker.id, role: "member" } },
    { kind: "write", key, command: { kind: "node-leave", node: target.id, force: false } },
  ];
  const alerts = ids.map((subject) => ({ subject, how: "reset", ageMs: 60_000 }) as const);
  // The raft id of the next node that joins. It would be told that its disk is an old copy.
  const next = 1 + Math.max(...(target.node?.memberList.members ?? []).map(({ raftId }) => raftId));
  return [
    ...requests.map((request) => ({ kind: "forward", id: 0, since: 0, request }) as const),
    { kind: "alerts", alerts, validMs: 1_000 },
    { kind: "undialable", undialable: true },
    diskAt(next, { start: 999, write: 999 }),
  ];
}

/**
 * Whether the node is a voter in the member list of any node. All lists are checked, because a
 * single one may be out of date.
 */
function votes(world: SimWorld, id: NodeId): boolean {
  return world.running().some(({ node }) => node?.memberList.isIn("voters", id) === true);
}

function forge(hostile: SimHost, target: SimHost, session: number): void {
  const { clusterId, raftId: self } = present(hostile.disk.durable.identity, "it is a member");
  const { raft, raftId } = present(target.node, "it runs").replica;
  const { term, lastIndex } = raft;
  const known = { raftId, term, lastIndex, lastTerm: raft.termAt(lastIndex) ?? 0, session };
  const disk = present(hostile.node, "it runs").diskGuard.position;
  for (const message of [
    diskAt(self, disk),
    ...forgedRaft(clusterId, self, disk, known),
    ...forgedOrders(hostile.id, known),
  ]) {
    const read = present(decodeMessage(encodeMessage(message)), "what is forged can be read");
    target.deliver({ kind: "message", from: hostile.id, message: read });
  }
}
