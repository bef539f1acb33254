import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import type { LocalView } from "../../contract/local.ts";
import { HostileMember } from "../fixtures/hostile-member.ts";
import { LocalNetworks } from "../fixtures/local-network.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";

const networks = new LocalNetworks();
let attacked: RealCluster;

beforeAll(async () => {
  attacked = await RealCluster.start({ nodes: 3 });
});

afterEach(() => networks.close());

afterAll(async () => {
  await attacked.stop();
});

function views(): Promise<LocalView[]> {
  return Promise.all(attacked.nodes.map((node) => node.get<LocalView>("/debug/raft")));
}

/** The parts of a node's state that an attack must not change. */
function standing({ id, term, manager, voters }: LocalView): readonly unknown[] {
  return [id, term, manager, voters];
}

/** Makes the member a standby. The autopilot accepts any node that says that it may vote. */
async function becomesStandby(member: HostileMember): Promise<void> {
  member.openSession(await attacked.manager());
  await vi.waitFor(async () => {
    const learners = (await views()).map((view) => view.learners.join());
    expect(learners).toEqual(attacked.nodes.map(() => `${member.identity.raftId}`));
  }, patient);
}

test.each([
  ["a worker", false],
  ["a standby", true],
])("a hostile member that is %s ends no node and deposes no manager", async (_, mayVote) => {
  const tasks = await attacked.runAnew("shop", 3);
  const name = `hostile-${mayVote ? "standby" : "worker"}`;
  const member = await HostileMember.join(attacked, networks, { name, mayVote });
  if (mayVote) await becomesStandby(member);

  const before = await views();
  for (const [i, node] of attacked.nodes.entries()) {
    const view = before[i];
    if (view === undefined) throw new Error(`${node.name} gave no view`);
    const metrics = await node.metrics();
    const sent = member.attack(node, view);
    await vi.waitFor(async () => {
      const now = await node.metrics();
      const grown = (figure: string): number =>
        (now[figure] ?? Number.NaN) - (metrics[figure] ?? 0);
      expect(grown("orch_messages_forbidden_total")).toBeGreaterThanOrEqual(sent);
      expect(grown("orch_messages_rejected_total")).toBe(1);
    }, patient);
  }

  await attacked.runAnew("more", 1);
  expect((await views()).map(standing)).toEqual(before.map(standing));
  expect(await attacked.settled("shop", 3)).toEqual(tasks);
});
