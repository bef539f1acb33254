import { present } from "../../lib/assert.ts";
import type { CellResult, FloorResult, NodeWatched, LoadOperation, Times } from "./messages.ts";
import { median } from "./numbers.ts";

/** The result of one round with one system, one operation and one number of clients. */
export interface CellRow extends CellResult {
  readonly system: string;
  readonly operation: LoadOperation;
  readonly clients: number;
  /** The CPU time of all three servers for one operation. */
  readonly serverMicros: number;
  /** The bytes between the servers for one operation; null if unknown. */
  readonly wireBytes: number | null;
  /** The measurements of each node, leader first; empty if there are none. */
  readonly nodes: readonly NodeWatched[];
}

/** The goals for the rate of `orch`, as multiples of etcd's rate in the same run. */
const GOALS: Readonly<Record<LoadOperation, number>> = { write: 1.2, read: 2 };
/** The numbers of clients to which the goals apply. */
const GOAL_CLIENTS: ReadonlySet<number> = new Set([16, 128]);
/**
 * The target for the time of a write by a single client, as a multiple of a round trip with one
 * sync.
 */
const LATENCY_TARGET = 1.5;

/** The median results of all rounds. */
type Cell = Omit<CellRow, "nodes">;

let floorMs = Number.NaN;

export function reportFloor(floors: readonly FloorResult[]): void {
  const show = (what: string, pick: (floor: FloorResult) => Times): number => {
    const p50 = median(floors.map((floor) => pick(floor).p50Ms));
    const p99 = median(floors.map((floor) => pick(floor).p99Ms));
    say(`${what.padEnd(64)}${ms(p50)}${ms(p99)}`);
    return p50;
  };
  say("");
  say(`${"the floor, between plain processes on this disk".padEnd(64)}${head(["p50", "p99"])}`);
  show("one round trip over TCP", ({ roundTrip }) => roundTrip);
  floorMs = show("one round trip with one fdatasync of 300 bytes", ({ synced }) => synced);
  show(
    "the same request to three processes at once, until the second answer",
    ({ quorum }) => quorum,
  );
}

export function report(rows: readonly CellRow[]): void {
  for (const operation of ["write", "read"] as const) {
    const of = rows.filter((row) => row.operation === operation);
    if (of.length === 0) continue;
    say("");
    say(
      `${`${operation}s of 256 bytes`.padEnd(20)}clients${head(["a second", "p50", "p99", "CPU/op", "client CPU", "wire/op", "errors"])}   event loops (syncs/op)`,
    );
    for (const clients of new Set(of.map((row) => row.clients))) {
      for (const system of new Set(of.map((row) => row.system))) {
        line(of.filter((row) => row.clients === clients && row.system === system));
      }
    }
  }
  ratios(rows);
}

function line(rounds: readonly CellRow[]): void {
  const [first] = rounds;
  if (first === undefined) return;
  const cell = medians(first, rounds);
  const loops = first.nodes
    .map((_, i) => {
      const of = (pick: (node: NodeWatched, row: CellRow) => number): number =>
        median(rounds.map((row) => (row.nodes[i] === undefined ? 0 : pick(row.nodes[i], row))));
      const busy = (100 * of(({ utilization }) => utilization)).toFixed(0);
      const writes = of((node, row) => node.writes / Math.max(1, row.operations)).toFixed(2);
      const each = of(({ writeP50Ms }) => writeP50Ms).toFixed(1);
      return cell.operation === "read" ? `${busy} %` : `${busy} % (${writes} x ${each} ms)`;
    })
    .join(", ");
  const wire = cell.wireBytes === null ? "?" : cell.wireBytes.toFixed(0);
  say(
    `${cell.system.padEnd(20)}${String(cell.clients).padStart(7)}${cell.perSecond.toFixed(0).padStart(12)}${ms(cell.p50Ms)}${ms(cell.p99Ms)}${us(cell.serverMicros)}${us(cell.clientMicros)}${`${wire} B`.padStart(12)}${String(cell.errors).padStart(12)}   ${loops}`,
  );
}

function medians(first: CellRow, rounds: readonly CellRow[]): Cell {
  const of = (pick: (row: CellRow) => number): number => median(rounds.map(pick));
  return {
    system: first.system,
    operation: first.operation,
    clients: first.clients,
    perSecond: of((row) => row.perSecond),
    p50Ms: of((row) => row.p50Ms),
    p99Ms: of((row) => row.p99Ms),
    operations: of((row) => row.operations),
    clientMicros: of((row) => row.clientMicros),
    serverMicros: of((row) => row.serverMicros),
    wireBytes: first.wireBytes === null ? null : of((row) => row.wireBytes ?? 0),
    errors: rounds.reduce((sum, row) => sum + row.errors, 0),
  };
}

/** One system's results for each operation and number of clients. */
function cellsOf(rows: readonly CellRow[], system: string): Cell[] {
  const own = rows.filter((row) => row.system === system);
  const groups = Map.groupBy(own, ({ operation, clients }) => `${operation} ${clients}`);
  return [...groups.values()].map((rounds) => medians(present(rounds[0], "a round"), rounds));
}

function etcdBeside(rows: readonly CellRow[], { operation, clients }: Cell): Cell | undefined {
  return cellsOf(rows, "etcd").find((it) => it.operation === operation && it.clients === clients);
}

/** Compares each system with etcd, and a single write with the floor. */
function ratios(rows: readonly CellRow[]): void {
  for (const system of new Set(rows.map((row) => row.system))) {
    if (system === "etcd" || !rows.some((row) => row.system === "etcd")) continue;
    say("");
    say(`${`${system} / etcd`.padEnd(24)}clients${head(["a second", "p99"])}`);
    for (const cell of cellsOf(rows, system)) {
      const etcd = present(etcdBeside(rows, cell), "all systems get the same load");
      const shares = times(cell.perSecond / etcd.perSecond) + times(cell.p99Ms / etcd.p99Ms);
      say(`${`${cell.operation}s`.padEnd(24)}${String(cell.clients).padStart(7)}${shares}`);
    }
  }
  const one = cellsOf(rows, "orch").find((it) => it.operation === "write" && it.clients === 1);
  if (one === undefined) return;
  const part = one.p50Ms / floorMs;
  say(
    `a write of 1 client takes ${part.toFixed(2)} x one round trip with one sync (p50); asked for: <= ${LATENCY_TARGET} ${part <= LATENCY_TARGET ? "yes" : "no"}`,
  );
}

/** Prints a verdict for each goal that the run covers. Returns whether all of them are met. */
export function reportGoals(rows: readonly CellRow[]): boolean {
  say("");
  const verdicts = cellsOf(rows, "orch")
    .filter(({ clients }) => GOAL_CLIENTS.has(clients))
    .map((cell) => {
      const { operation, clients } = cell;
      const verdict = verdictOf(cell, etcdBeside(rows, cell));
      say(
        `goal for ${operation}s of ${clients} clients, ${GOALS[operation]} x etcd: ${verdict.text}`,
      );
      return verdict.isMet;
    });
  return verdicts.every(Boolean);
}

function verdictOf(orch: Cell, etcd: Cell | undefined): { isMet: boolean; text: string } {
  if (etcd === undefined) return { isMet: false, text: "not checked, because etcd is missing" };
  if (orch.errors + etcd.errors > 0 || etcd.perSecond === 0)
    return { isMet: false, text: "not checked, because requests failed" };
  const ratio = orch.perSecond / etcd.perSecond;
  const isMet = ratio >= GOALS[orch.operation];
  return { isMet, text: `${isMet ? "met" : "MISSED"} with ${ratio.toFixed(2)} x` };
}

function head(words: readonly string[]): string {
  return words.map((word) => word.padStart(12)).join("");
}

function ms(value: number): string {
  return `${value.toFixed(2)} ms`.padStart(12);
}

function us(value: number): string {
  return `${value.toFixed(0)} us`.padStart(12);
}

function times(value: number): string {
  return `${value.toFixed(2)} x`.padStart(12);
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}
