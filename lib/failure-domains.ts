/**
 * Spreads nodes over failure domains: first over datacenters, then over the zones in each of them.
 */

export interface FailureDomain {
  readonly datacenter: string;
  /**
   * The configured zone, or "" if there is none. In each datacenter, the nodes without a zone count
   * as one zone.
   */
  readonly zone: string;
}

/**
 * For a given node: how many nodes of a group share its datacenter, and how many of these also
 * share its zone. To spread a group as well as possible, always add the node with the lowest load.
 */
export interface DomainLoad {
  readonly datacenter: number;
  readonly zone: number;
}

export function domainLoad(place: FailureDomain, group: readonly FailureDomain[]): DomainLoad {
  let datacenter = 0;
  let zone = 0;
  for (const other of group) {
    if (other.datacenter !== place.datacenter) continue;
    datacenter += 1;
    if (other.zone === place.zone) zone += 1;
  }
  return { datacenter, zone };
}

/** Compares two loads for sorting, the lower one first. */
export function compareDomainLoad(a: DomainLoad, b: DomainLoad): number {
  return a.datacenter - b.datacenter || a.zone - b.zone;
}

/**
 * Chooses up to `count` nodes of `pool` to add to `group`, so that the group is spread as well as
 * possible. Among equally good nodes, it chooses the one that `compare` sorts first. O(count ×
 * pool).
 */
export function pickSpread<T extends FailureDomain>(
  pool: readonly T[],
  group: readonly FailureDomain[],
  count: number,
  compare: (a: T, b: T) => number,
): T[] {
  const picked: T[] = [];
  const taken = new Set<T>();
  while (picked.length < count) {
    const around = [...group, ...picked];
    let best: { readonly item: T; readonly load: DomainLoad } | null = null;
    for (const item of pool) {
      if (taken.has(item)) continue;
      const load = domainLoad(item, around);
      const order = best === null ? -1 : compareDomainLoad(load, best.load);
      if (best === null || order < 0 || (order === 0 && compare(item, best.item) < 0)) {
        best = { item, load };
      }
    }
    if (best === null) break;
    taken.add(best.item);
    picked.push(best.item);
  }
  return picked;
}

export interface Exchange<Out, In> {
  readonly out: Out;
  readonly in: In;
}

/**
 * Finds the node of `group` to replace and the node of `pool` to put in its place, so that the
 * spread of the group improves most. Only nodes in `outs` may be replaced. Returns null if no
 * exchange improves the spread. If `outs` has all nodes of the group, or all but one, null means
 * that the spread is the best possible.
 */
export function bestExchange<Out extends FailureDomain, In extends FailureDomain>(
  group: readonly FailureDomain[],
  outs: readonly Out[],
  pool: readonly In[],
  compare: (a: Exchange<Out, In>, b: Exchange<Out, In>) => number,
): Exchange<Out, In> | null {
  let best: { readonly exchange: Exchange<Out, In>; readonly gain: DomainLoad } | null = null;
  for (const out of outs) {
    const rest = group.filter((place) => place !== out);
    const before = domainLoad(out, rest);
    for (const candidate of pool) {
      const after = domainLoad(candidate, rest);
      if (compareDomainLoad(after, before) >= 0) continue;
      const gain: DomainLoad = {
        datacenter: before.datacenter - after.datacenter,
        zone: before.zone - after.zone,
      };
      const exchange = { out, in: candidate };
      const order = best === null ? -1 : compareDomainLoad(best.gain, gain);
      if (best === null || order < 0 || (order === 0 && compare(exchange, best.exchange) < 0)) {
        best = { exchange, gain };
      }
    }
  }
  return best?.exchange ?? null;
}

/**
 * Returns one node of each failure domain: the one that `compare` sorts first. The other nodes of a
 * domain would spread a group equally well, so they need not be considered. O(pool).
 */
export function firstPerDomain<T extends FailureDomain>(
  pool: readonly T[],
  compare: (a: T, b: T) => number,
): T[] {
  const byDatacenter = new Map<string, Map<string, T>>();
  for (const item of pool) {
    let zones = byDatacenter.get(item.datacenter);
    if (zones === undefined) byDatacenter.set(item.datacenter, (zones = new Map()));
    const known = zones.get(item.zone);
    if (known === undefined || compare(item, known) < 0) zones.set(item.zone, item);
  }
  return [...byDatacenter.values()].flatMap((zones) => [...zones.values()]);
}
