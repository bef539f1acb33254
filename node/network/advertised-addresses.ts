import { hostPortOf } from "./join-target.ts";

/** Notices that members get to this node through a router, but not where `--advertise` says. */
export class AdvertisedAddresses {
  readonly #named: readonly string[];
  #isSettled: boolean;

  constructor(named: readonly string[]) {
    this.#named = named;
    // A member reports the IP address that it has dialled, so a host name is never confirmed.
    this.#isSettled = named.length === 0 || named.some((address) => !address.startsWith("/ip"));
  }

  /**
   * Notes that a member has reached this node at `address`. `isOwn`: the node has or advertises it.
   * Returns a warning at most once.
   */
  reached(address: string, isOwn: boolean): string | null {
    if (this.#named.includes(address)) this.#isSettled = true;
    if (this.#isSettled || isOwn) return null;
    this.#isSettled = true;
    const [named, used] = [this.#named.map(hostPortOf).join(" or "), hostPortOf(address)];
    return `No member has reached this node at ${named}, which --advertise names. A member has reached it at ${used}. If --advertise is wrong, join new machines through ${used}. To correct it, stop this node and run \`orch node start --advertise ${used}\``;
  }
}
