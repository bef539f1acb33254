/** Consecutive ports of a host that lead to consecutive ports of a container. */
export interface PortRange<Port> {
  readonly first: Port;
  readonly count: number;
}

interface PortPair {
  readonly host: number | null;
  readonly container: number;
}

/** Fewer ports than this are easier to read one by one. */
const SHORTEST_RANGE = 4;

/** Joins neighbours in the list that continue each other, if `kindOf` says the same about them. */
export function portRanges<Port extends PortPair>(
  ports: readonly Port[],
  kindOf: (port: Port) => string,
): readonly PortRange<Port>[] {
  const runs: [Port, ...Port[]][] = [];
  for (const port of ports) {
    const run = runs.at(-1);
    if (run !== undefined && isAfter(run[0], run.length, port) && kindOf(run[0]) === kindOf(port))
      run.push(port);
    else runs.push([port]);
  }
  return runs.flatMap((run) =>
    run.length < SHORTEST_RANGE
      ? run.map((first) => ({ first, count: 1 }))
      : { first: run[0], count: run.length },
  );
}

function isAfter({ host, container }: PortPair, distance: number, port: PortPair): boolean {
  return host !== null && port.host === host + distance && port.container === container + distance;
}

/** Writes `80`, or `8000-8009` for ten ports. */
export function rangeText(first: number, count: number): string {
  return count === 1 ? String(first) : `${first}-${first + count - 1}`;
}
