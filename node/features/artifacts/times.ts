import type { Manifest } from "../../../contract/artifacts.ts";
import { isSameName } from "../../../state/services/image.ts";
import { idOf } from "./manifest.ts";
import type { Held } from "./plan.ts";

/*
 * A manifest's `addedAtMs` orders the pushes of one name, and is shown to people. It says nothing
 * about age: dates jump, and older nodes stamp their machine's date. See decision 0035.
 */

/** The cluster's date, unless a push that this one replaces claims to be later. */
export function stampOf(name: string, held: readonly Manifest[], dateMs: number): number {
  return held
    .filter((each) => isSameName(each.name, name))
    .reduce((ms, { addedAtMs }) => Math.max(ms, addedAtMs + 1), dateMs);
}

/** Counts the age of each push from when it was first seen here, so no age is ever too high. */
export class Ages {
  #seenAtMs = new Map<string, number>();

  /** Forgets what is no longer held. `nowMs` is a time of this node's steady clock. */
  measure(held: readonly Held[], nowMs: number): (manifest: Manifest) => number {
    const pushes = held.map(({ manifest }) => pushOf(manifest));
    const seenAtMs = new Map(pushes.map((push) => [push, this.#seenAtMs.get(push) ?? nowMs]));
    this.#seenAtMs = seenAtMs;
    return (manifest) => nowMs - (seenAtMs.get(pushOf(manifest)) ?? nowMs);
  }
}

function pushOf(manifest: Manifest): string {
  return `${idOf(manifest)} ${manifest.addedAtMs}`;
}
