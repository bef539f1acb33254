import { join } from "node:path";
import type { Engines } from "../../../runtime/engines.ts";
import { taskId } from "../../../state/ids.ts";
import { gossipIntervals } from "../../core/membership/gossip.ts";
import type { Network } from "../../core/ports/network.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { type UsageHistory, usageHistory } from "./history.ts";
import { type Heard, type Sources, UsageRecorder } from "./recorder.ts";

export const USAGE_FOLDER = "usage";

interface Parts {
  readonly settings: { readonly dataDir: string };
  readonly loop: Pick<LocalNode, "node">;
  readonly network: Pick<Network, "isConnected">;
  readonly peers: Peers;
  readonly engines: Pick<Engines, "measure">;
  readonly log: (line: string) => void;
}

/** Connects the usage history to its node. */
export function buildUsage(
  parts: Parts,
  routeCounts: Sources["routeCounts"],
): { readonly recorder: UsageRecorder; readonly history: UsageHistory } {
  const { loop, network, peers, engines } = parts;
  const dateMs = (): number => loop.node.dateMs;
  const sources: Sources = {
    self: peers.self,
    dateMs,
    steadyMs: () => performance.now(),
    machines: () => machinesOf(parts),
    holdsLog: () => loop.node.holdsLog,
    tasks: () =>
      loop.node.worker.unfinished.map(({ task, container: { job, service } }) => ({
        task,
        service: `${job}.${service}`,
      })),
    // One container that hangs must not hide all others.
    measure: (tasks) =>
      engines.measure(tasks.map(taskId)).catch(async () => {
        const each = tasks.map((task) => engines.measure([taskId(task)]).catch(() => []));
        return (await Promise.all(each)).flat();
      }),
    routeCounts,
  };
  const folder = join(parts.settings.dataDir, USAGE_FOLDER);
  const recorder = new UsageRecorder(sources, folder, parts.log);
  const history = usageHistory(peers, recorder, {
    dateMs,
    members: () => loop.node.memberList.members,
    lacksMembers: () => loop.node.lacksMembers,
    isConnected: (node) => node === peers.self || network.isConnected(node),
  });
  return { recorder, history };
}

/** A log holder is connected to every node that is alive, and hears its usage. */
function machinesOf({ loop: { node }, network, peers: { self } }: Parts): readonly Heard[] {
  const { members } = node.memberList;
  const others = node.holdsLog ? members.map(({ id }) => id).filter((id) => id !== self) : [];
  const lateMs = 1.5 * gossipIntervals(members.length).quietMs;
  return [self, ...others.filter((id) => network.isConnected(id))].flatMap((id) => {
    const heard = node.usageOf(id);
    if (heard === null || heard.ageMs > lateMs) return [];
    return { node: id, usage: heard.usage, ageMs: id === self ? 0 : heard.ageMs };
  });
}
