import { SETS, type SetName } from "./rules.ts";

/** An element of a set or, with a value, of a map. Key and value are in the syntax of nftables. */
export type Element = readonly [set: SetName, key: string, value?: string];

/**
 * The elements that the kernel should have, and how they differ from those that it has. Each
 * element has owners, such as a task. If two owners give a key different values, the later wins.
 */
export class ElementStore {
  readonly #byOwner: Map<string, readonly Element[]> = new Map();
  readonly #claims: Map<string, Map<string, Element>> = new Map();
  readonly #written: Map<SetName, Map<string, Element>> = new Map();
  readonly #touched: Map<string, Element> = new Map();

  /** Replaces all elements of an owner. */
  put(owner: string, elements: readonly Element[]): void {
    for (const element of this.#byOwner.get(owner) ?? []) this.#claimsOf(element).delete(owner);
    for (const element of elements) this.#claimsOf(element).set(owner, element);
    if (elements.length === 0) this.#byOwner.delete(owner);
    else this.#byOwner.set(owner, elements);
  }

  #claimsOf(element: Element): Map<string, Element> {
    const id = `${element[0]} ${element[1]}`;
    const claims = this.#claims.get(id) ?? new Map<string, Element>();
    this.#claims.set(id, claims);
    this.#touched.set(id, element);
    return claims;
  }

  /** Returns the difference, and counts it as written. A changed element is in both lists. */
  take(): { readonly removed: readonly Element[]; readonly added: readonly Element[] } {
    const [removed, added]: [Element[], Element[]] = [[], []];
    for (const [id, [set, key]] of this.#touched) {
      const written = this.#written.get(set) ?? new Map<string, Element>();
      this.#written.set(set, written);
      const before = written.get(key);
      const after = [...(this.#claims.get(id)?.values() ?? [])].at(-1);
      if (after === undefined) this.#claims.delete(id);
      if (before?.join() === after?.join()) continue;
      if (written.delete(key)) removed.push([set, key]);
      if (after === undefined) continue;
      written.set(key, after);
      added.push(after);
    }
    this.#touched.clear();
    return { removed, added };
  }

  has(set: SetName, key: string): boolean {
    return this.#written.get(set)?.has(key) === true;
  }

  /** One key of each set that is not empty. If the kernel lacks it, the set was flushed. */
  samples(): readonly Element[] {
    return [...this.#written].flatMap(([set, written]): Element[] => {
      const [key] = written.keys();
      return key === undefined ? [] : [[set, key]];
    });
  }
}

/** Returns the commands of nftables for these elements. */
export function elementCommands(
  verb: "add" | "delete" | "get",
  table: string,
  elements: readonly Element[],
): string {
  return [...Map.groupBy(elements, ([set]) => set)]
    .map(([set, all]) => {
      const texts = all.map(([, ...parts]) => parts.join(" : "));
      return `${verb} element ${SETS[set][0]} ${table} ${set} { ${texts.join(", ")} }\n`;
    })
    .join("");
}
