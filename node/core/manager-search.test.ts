import { expect, test } from "vitest";
import { type Machine, NodeWorld } from "../../test/fixtures/node-world.ts";
import { connectList } from "./membership/connection-plan.ts";
import { LOST_MS, SESSION_ALONE_MS, SUCCESSION_MS } from "./timing.ts";

/** A large cluster in which only the nodes of each connect list have a stream, as in reality. */
function sparse(nodes: number): {
  world: NodeWorld;
  setUp: (some: readonly Machine[], isUp: boolean) => void;
} {
  const { world, a } = NodeWorld.founded();
  for (let n = 1; n < nodes; n++) world.join(`n${n}`, a);
  world.until("five voters", () => a.node.memberList.others("voters").length === 4);
  world.pass(3_000);
  const { members } = a.node.memberList;
  const streams = new Set(
    members.flatMap(({ id }) =>
      connectList(id, members).flatMap((peer) => [`${id} ${peer.id}`, `${peer.id} ${id}`]),
    ),
  );
  world.lose = ({ from, to }) => !streams.has(`${from} ${to}`);
  const all = [...world.machines.values()];
  const setUp = (some: readonly Machine[], isUp: boolean): void => {
    for (const machine of some) machine.isUp = isUp;
    const kind = isUp ? "peer-up" : "peer-lost";
    for (const machine of some)
      for (const other of all.filter(({ id }) => streams.has(`${id} ${machine.id}`))) {
        other.deliver({ kind, peer: machine.id });
        machine.deliver({ kind, peer: other.id });
      }
  };
  setUp(all, true);
  return { world, setUp };
}

test.each([
  [30, 0],
  [30, SUCCESSION_MS + 1_000],
  [200, LOST_MS + 1_000],
])("%i nodes find the new manager in time after %i ms without a quorum", (nodes, outageMs) => {
  const { world, setUp } = sparse(nodes);
  const all = [...world.machines.values()];
  const [old] = all;
  const voters = all.filter(({ id }) => id !== old?.id && old?.node.memberList.isIn("voters", id));
  setUp([...all.slice(0, 1), ...voters], false);
  world.pass(outageMs);
  setUp(voters, true);
  world.until("a new manager", () => voters.some(({ node }) => node.isManager));
  const manager = voters.find(({ node }) => node.isManager);
  world.pass(SESSION_ALONE_MS / 2);
  const searching = all.filter(({ isUp, node }) => isUp && node.manager !== manager?.id);
  expect(searching.map(({ id }) => id)).toEqual([]);
  world.pass(SESSION_ALONE_MS);
  const downs = manager?.events.filter(({ type, to }) => type === "node" && to === "down");
  expect(downs?.map(({ node }) => node)).toEqual([old?.id]);
});
