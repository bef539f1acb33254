import { encodeChange } from "../../consensus/membership.ts";
import type { Entry } from "../../consensus/message.ts";
import type { Millis } from "../../lib/millis.ts";
import type { Command } from "../../state/command.ts";
import type { NodeId } from "../../state/ids.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { type DiskWrite, type Identity, NO_WRITE } from "./ports/disk.ts";
import { encodeEnvelope } from "../../state/cluster.ts";

/**
 * The first disk write of a new cluster's first node: a log that makes it the only voter and the
 * only member. Afterwards it is a node like any other. Only `orch node init` may call this. If
 * nodes called it on their own, they could create a second cluster.
 */
export function bootstrap(
  {
    clusterId,
    joinSecret,
    memberSecret,
    overlayRange,
  }: Pick<Identity, "clusterId" | "joinSecret" | "memberSecret"> & {
    readonly overlayRange?: string;
  },
  node: NodeId,
  facts: NodeFacts,
  now: Millis,
): DiskWrite {
  const raftId = 1;
  const command = (index: number, content: Command): Entry => ({
    term: 1,
    index,
    kind: "normal",
    data: encodeEnvelope({ command: content, timeMs: now, key: null, since: null }),
  });
  const entries: Entry[] = [
    {
      term: 1,
      index: 1,
      kind: "conf",
      data: encodeChange({ changes: [{ op: "add-voter", id: raftId }] }),
    },
    command(2, {
      kind: "cluster-init",
      clusterId,
      joinSecret,
      featureLevel: facts.featureLevel,
      overlayRange,
    }),
    command(3, { kind: "node-admit", node, facts, joinSecret }),
  ];
  return {
    ...NO_WRITE,
    identity: { clusterId, node, raftId, peers: [], joinSecret, memberSecret },
    hardState: { term: 1, vote: 0, commit: entries.length },
    entries,
  };
}
