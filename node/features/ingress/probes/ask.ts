import type { Peers } from "../../../network/peers/peers.ts";
import type { Overlay } from "../../overlay/overlay.ts";
import type { TaskPorts } from "../../streams/task-ports.ts";
import { type Probe, Prober, type ProbeResult, ROUTE_PROBE } from "./prober.ts";
import { ROUTE_STATUS } from "./release-probes.ts";
import { probeHttp, probeRelease } from "./request.ts";
import type { Reading } from "../../../../state/ingress/answers.ts";
import type { Route } from "../../../../state/ingress/routes.ts";
import type { DataOf } from "../../../../state/schemas/data-of.ts";
import type { Task } from "../../../../state/tasks/task.ts";

const ASK_MS = 2_000;
const STATUS_MS = 30_000;

interface Parts {
  readonly peers: Peers;
  readonly overlay: Pick<Overlay, "directory" | "facts">;
  readonly listenersOf: TaskPorts;
}

/**
 * Returns a function that has a task probed by its own node, so that no firewall between nodes
 * matters. If that node is silent, this one probes through the overlay.
 */
export function probeAsker(parts: Parts): (probe: Probe) => Promise<ProbeResult> {
  const { peers, overlay, listenersOf } = parts;
  const portsOf = async ({ task, node }: Probe): Promise<readonly number[]> => {
    const asked = { id: task, service: "", node, nodeName: null, image: "", ports: [] };
    return (await listenersOf([asked], ASK_MS))[0]?.ports ?? [];
  };
  const prober = new Prober({
    portsOf,
    nowMs: () => performance.now(),
    exists: ({ task }) => overlay.directory.endpoints.has(task),
    request: async (probe, limitMs) => {
      const row = overlay.directory.endpoints.get(probe.task);
      if (overlay.facts.kind !== "on" || row === undefined) return "silent";
      return probeHttp(row.address, probe.route, limitMs);
    },
  });
  const ask = peers.question<Probe, ProbeResult>(ROUTE_PROBE, (probe) => prober.check(probe));
  return (probe) => {
    const node = { id: probe.node, name: probe.node };
    return ask.one(node, probe, AbortSignal.timeout(ASK_MS)).catch(() => prober.check(probe));
  };
}

/** Returns a function that has a task's own node find its status, which is null if it cannot. */
export function statusAsker({
  peers,
  overlay,
}: Parts): (task: Task, route: Route) => Promise<Reading> {
  const ask = peers.question<
    DataOf<typeof ROUTE_STATUS.schema>,
    DataOf<typeof ROUTE_STATUS.answer>
  >(ROUTE_STATUS, async ({ task, route }) => {
    const row = overlay.facts.kind === "on" ? overlay.directory.endpoints.get(task) : undefined;
    return row === undefined ? { status: null } : probeRelease(row, route, STATUS_MS);
  });
  return async ({ id: task, node }, route) => {
    if (node === null) return { status: null };
    const signal = AbortSignal.timeout(STATUS_MS + ASK_MS);
    const asked = ask.one({ id: node, name: node }, { kind: "route-status", task, route }, signal);
    return asked.catch(() => ({ status: null }));
  };
}
