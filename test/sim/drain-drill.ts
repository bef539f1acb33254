import { drainVerdict } from "../../cli/wait/drain-verdict.ts";
import type { UserCommand } from "../../node/core/request.ts";
import { drainView } from "../../node/core/views/nodes/maintenance.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import { counts } from "../../state/jobs/rollout.ts";
import { jobPut, liveOf, managerBut, waitFor } from "./partition-drills.ts";
import { MOVER } from "./picky-engines.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const WAIT_MS = 60_000;
const SETTLE_MS = 6_000;
const RETRY_MS = 200;
const REFUSALS = ["start", "create", null] as const;
const INVARIANT = "success means that it works";

/**
 * Drains the node of a task that stops first, while the other engines may be unable to run it. When
 * `orch node drain` would end, a container must run: elsewhere after a success, and otherwise at
 * home.
 */
export function drainOnPickyEngines(world: SimWorld): void {
  const write = (key: string, command: UserCommand): void =>
    managerBut(world, null)?.request({ kind: "write", key, command }, WAIT_MS, (response) => {
      // Some runs let only a few bytes wait for a quorum. A user is then told to try again.
      if (response.kind === "refused" && response.fault.code === "overloaded")
        world.queue.after(RETRY_MS, () => write(key, command));
    });
  const put = jobPut(MOVER, "at-least-one", false);
  const changes = { replicas: 1, update: { order: "stop-first" } } as const;
  const services = put.spec.services.map((service) => Object.assign({}, service, changes));
  write(`put-${MOVER}`, { ...put, spec: { ...put.spec, services } });
  if (!waitFor(world, null, WAIT_MS, (state) => liveOf(state, MOVER).some(counts))) return;
  // The check of stops ignores a task that has only just started.
  world.until(world.queue.nowMs + SETTLE_MS);
  const before = managerBut(world, null)?.node?.replica.state;
  const home = liveOf(before, MOVER)[0]?.node ?? null;
  if (home === null) return;
  const refuses = REFUSALS[Math.floor(world.options.seed / 10) % REFUSALS.length] ?? null;
  for (const host of world.running()) host.refuses = host.id === home ? null : refuses;
  world.count("drain on picky engines");
  write("drain-home", { kind: "node-availability", node: home, availability: "draining" });
  let verdict = "";
  const isOver = waitFor(world, null, WAIT_MS, (state) => {
    verdict = verdictOf(state, home);
    return verdict === "done" || verdict === "failed";
  });
  if (!isOver) throw new Violation(INVARIANT, `the drain of ${home} is still ${verdict}`);
  const runsOn = world
    .running()
    .filter(({ machine }) =>
      [...machine.containers.values()].some(
        ({ spec, status }) => spec.job === MOVER && status.state === "running",
      ),
    );
  if (!runsOn.some(({ id }) => (id === home) === (verdict === "failed")))
    throw new Violation(INVARIANT, `the drain of ${home} is ${verdict}, and ${MOVER} is down`);
  for (const host of world.hosts.values()) host.refuses = null;
  write("undrain-home", { kind: "node-availability", node: home, availability: "active" });
}

/** Other jobs may be broken on purpose, so their tasks are left out. */
function verdictOf(state: ClusterState, id: NodeId): string {
  const node = state.nodes.get(id);
  if (node === undefined) return "without a node";
  const view = drainView(state, node);
  const tasks = view.tasks.filter(({ slot }) => slot.startsWith(`${MOVER}.`));
  return drainVerdict({ ...view, tasks }).kind;
}
