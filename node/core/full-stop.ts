import { isVoter, type Membership } from "../../consensus/membership.ts";
import type { RaftId } from "../../consensus/message.ts";
import { voteResult } from "../../consensus/quorum.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";

/*
 * A cluster from before 0.4.0 upgrades with all nodes stopped (decision 0060). This file decides
 * when a new node may begin to use its old data folder. After that step there is no way back.
 */

/**
 * What a waiting node knows of another member.
 *
 * - `absent`: it is not connected.
 * - `older`: it is connected, and has not said that it runs this version.
 * - `waiting`: it runs this version and has read its own folder, but the level is still too low.
 * - `working`: the cluster is at a level that this version shares.
 */
export type Presence = "absent" | "older" | "waiting" | "working";

export interface FullStop {
  readonly self: RaftId;
  /** As this node's log has it. A node without a log knows no voters. */
  readonly membership: Membership;
  readonly others: readonly {
    readonly name: string;
    readonly raftId: RaftId;
    readonly presence: Presence;
  }[];
  /** Whether every member that runs has had the time to connect. */
  readonly isSettled: boolean;
}

/**
 * Why the node must wait; null if the upgrade can work. That needs a quorum of voters with this
 * version, to elect a manager, and no running older node, which might win that election. Members
 * that stay absent do not count, because they may be dead.
 */
export function reasonToWait({ self, membership, others, isSettled }: FullStop): Fault | null {
  const named = (presence: Presence): typeof others =>
    others.filter((other) => other.presence === presence);
  if (named("working").length > 0) return null;
  const [older, absent] = [named("older"), named("absent")];
  if (older.length > 0) return waitFault(`An older orch still runs on ${namesOf(older)}`);
  if (!isVoter(membership, self)) return waitFault("It waits for the voters");
  const ready = new Set([self, ...named("waiting").map(({ raftId }) => raftId)]);
  const hasQuorum = voteResult(membership, (id) => ready.has(id)) === "won";
  if (hasQuorum && (isSettled || absent.length === 0)) return null;
  const voters = absent.filter(({ raftId }) => hasQuorum || isVoter(membership, raftId));
  return waitFault(`It waits for ${voters.length > 0 ? namesOf(voters) : "the other voters"}`);
}

function namesOf(members: FullStop["others"]): string {
  return someInWords(members.map(({ name }) => name).toSorted());
}

function waitFault(reason: string): Fault {
  return fault(
    "too-old",
    `This node's data is from before orch 0.4.0, so all nodes must upgrade together. ${reason}`,
    "Install this version on the other machines too, and the nodes go on by themselves. Until then this node's data is unchanged, so you can also install the previous version again.",
  );
}
