import { setTimeout as delay } from "node:timers/promises";
import { present } from "../../lib/assert.ts";
import type { LossContender, LossFault, LossTimes, LossMember, Round } from "./contender.ts";

export const VICTIMS = ["a node", "the manager's node"] as const;
export type Victim = (typeof VICTIMS)[number];

/**
 * The time between the failures of two nodes. It is so short that the cluster is still deciding
 * whether the first node is down when the second one fails.
 */
const SECOND_AFTER_MS = 3_000;
/**
 * This long before the second node fails, the benchmark asks it whether it is the manager. No
 * answer within this time counts as "no".
 */
const ASK_MS = 300;

export interface One {
  readonly loss: LossTimes;
  /** The time from the fault to the next accepted write; null if the manager did not fail. */
  readonly acceptedMs: number | null;
}

/** Makes one node fail, measures the effects, and brings the node back. */
export async function loseOne(
  contender: LossContender,
  fault: LossFault,
  victim: Victim,
): Promise<One> {
  const round = await contender.round();
  const isManager = victim === "the manager's node";
  const member = isManager ? round.manager : present(round.others[0], "another node has tasks");
  const one = await lose(round, fault, member, [member], isManager);
  await round.end(fault, [member]);
  return one;
}

export interface Two {
  /** How many of the two nodes were the manager when they failed. */
  readonly managers: number;
  /** The results for the first and the second node. */
  readonly ones: readonly [One, One];
}

/**
 * Makes two voters lose power one after the other. In every second round, one of them is the
 * manager. These rounds alternate between the manager failing first and failing second.
 */
export async function loseTwo(contender: LossContender, at: number): Promise<Two> {
  const round = await contender.round();
  const [other, another] = round.others;
  const pair = [at % 2 === 0 ? round.manager : another, other];
  const members = (at % 4 === 0 ? pair : pair.toReversed()).map((member) =>
    present(member, "two of the others have tasks"),
  );
  const [first, second] = [present(members[0], "the first"), present(members[1], "the second")];
  const later = async (): Promise<One> => {
    await delay(SECOND_AFTER_MS - ASK_MS);
    const asked = [round.manages(second), delay(ASK_MS, false)];
    const [, isManager] = await Promise.all([delay(ASK_MS), Promise.race(asked)]);
    return lose(round, "power loss", second, members, isManager);
  };
  const isManager = first === round.manager;
  const ones = await Promise.all([lose(round, "power loss", first, members, isManager), later()]);
  await round.end("power loss", members);
  return { managers: ones.filter(({ acceptedMs }) => acceptedMs !== null).length, ones };
}

async function lose(
  round: Round,
  fault: LossFault,
  member: LossMember,
  lost: readonly LossMember[],
  isManager: boolean,
): Promise<One> {
  const sinceMs = round.harm(fault, member);
  const [loss, acceptedMs] = await Promise.all([
    round.replaced(member, sinceMs, lost),
    isManager ? round.accepted(sinceMs, lost) : null,
  ]);
  return { loss, acceptedMs };
}
