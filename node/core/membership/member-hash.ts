import { hex, RollingHash } from "../../../lib/bytes/rolling-hash.ts";
import type { Member } from "../message.ts";

/**
 * A hash of a member list that does not depend on its order. Two nodes compare it instead of their
 * lists. Adding or removing a member costs the same for lists of any length.
 */
export class MemberHash {
  #high = 0;
  #low = 0;
  #text: string | null = null;

  add(member: Member): void {
    const [high, low] = lanesOf(member);
    this.#high = (this.#high + high) | 0;
    this.#low = (this.#low + low) | 0;
    this.#text = null;
  }

  /** The member must have been added before. */
  remove(member: Member): void {
    const [high, low] = lanesOf(member);
    this.#high = (this.#high - high) | 0;
    this.#low = (this.#low - low) | 0;
    this.#text = null;
  }

  /** The hash as 16 hexadecimal digits. */
  get text(): string {
    return (this.#text ??= hex(this.#high) + hex(this.#low));
  }
}

/** A node hashes each member for two lists, and again when the member is replaced. */
const known = new WeakMap<Member, readonly [number, number]>();

function lanesOf(member: Member): readonly [number, number] {
  let lanes = known.get(member);
  if (lanes === undefined) known.set(member, (lanes = hashed(member)));
  return lanes;
}

function hashed({
  id,
  raftId,
  name,
  addresses,
  holdsLog,
  votes,
  isWorker,
}: Member): readonly [number, number] {
  const hash = new RollingHash();
  hash.add(JSON.stringify([id, raftId, name, addresses, holdsLog, votes]));
  if (isWorker === true) hash.add("worker");
  const bits = hash.number();
  return [Math.floor(bits / 0x20_0000), bits % 0x20_0000];
}
