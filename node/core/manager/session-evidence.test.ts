import { describe, expect, it } from "vitest";
import type { NodeId } from "../../../state/ids.ts";
import { idOf, USAGE } from "../../../test/fixtures/cluster.ts";
import { downAtMs } from "../failure-detector/down-deadline.ts";
import {
  SESSION_BROKEN_MS,
  SESSION_GRACE_MS,
  START_GRACE_MS,
  SESSION_SILENT_MS,
} from "../timing.ts";
import { SessionTable } from "./worker-sessions.ts";

/** What a worker without tasks and without a member list sends to open a session. */
const NEW = { reports: [], membersRevision: -1 };
const START = 1_000_000;
const A = idOf("a");

function sessions(): SessionTable {
  return new SessionTable(START);
}

/** Returns when the node is declared down, given that one of its observers can't reach it. */
function downAt(table: SessionTable, node: NodeId, lostAtMs: number | null): number {
  const suspicions = [{ sinceMs: START }];
  return downAtMs({
    ...table.evidence(node),
    lostAtMs,
    sureSinceMs: null,
    observers: 3,
    suspicions,
  });
}

describe("a node is declared down", () => {
  it("after the grace time of a new manager, if it has not opened a session", () => {
    expect(downAt(sessions(), A, null)).toBe(START + SESSION_GRACE_MS);
  });

  it("much sooner if its stream broke, but not before it could open a session", () => {
    expect(downAt(sessions(), A, START - 100)).toBe(START - 100 + SESSION_BROKEN_MS);
    expect(downAt(sessions(), A, START - 60_000)).toBe(START + SESSION_BROKEN_MS / 2);
  });

  it("when its session has been silent for too long", () => {
    const table = sessions();
    table.open(A, 1, NEW, START + 10_000);
    expect(downAt(table, A, null)).toBe(START + 10_000 + SESSION_SILENT_MS);
    expect(table.heard(A, 1, START + 12_000)).toBe(true);
    expect(downAt(table, A, null)).toBe(START + 12_000 + SESSION_SILENT_MS);
  });

  it("soon after its stream first broke, unless it is heard again", () => {
    const table = sessions();
    table.open(A, 1, NEW, START);
    table.peerLost(A, START + 1000);
    table.peerLost(A, START + 2000);
    expect(downAt(table, A, null)).toBe(START + 1000 + SESSION_BROKEN_MS);
    table.heard(A, 1, START + 2100);
    expect(downAt(table, A, null)).toBe(START + 2100 + SESSION_SILENT_MS);
  });

  it("but not because of a stream that broke before it opened its session", () => {
    const table = sessions();
    table.open(A, 1, NEW, START + 50);
    expect(downAt(table, A, START - 60_000)).toBe(START + 50 + SESSION_SILENT_MS);
  });

  it("after its own grace time, if it has just been admitted", () => {
    const table = sessions();
    table.open(A, 1, NEW, START);
    table.peerLost(A, START + 100);
    table.expect(A, START + 60_000);
    expect(table.has(A)).toBe(false);
    expect(downAt(table, A, null)).toBe(START + 60_000 + START_GRACE_MS);
    expect(downAt(table, idOf("b"), null)).toBe(START + SESSION_GRACE_MS);
  });
});

describe("a manager whose process stalled", () => {
  it("does not count that time as silence of the nodes", () => {
    const table = sessions();
    table.open(A, 1, NEW, START);
    table.open(idOf("b"), 1, NEW, START);
    table.peerLost(idOf("b"), START + 100);
    table.discountStall(7000, START + 7200);
    expect(downAt(table, A, null)).toBe(START + 7000 + SESSION_SILENT_MS);
    expect(downAt(table, idOf("b"), null)).toBe(START + 7100 + SESSION_BROKEN_MS);
  });

  it("does not count that time for nodes that have not opened a session yet", () => {
    const table = sessions();
    table.expect(idOf("b"), START + 1000);
    table.discountStall(7000, START + 9000);
    expect(downAt(table, A, null)).toBe(START + 7000 + SESSION_GRACE_MS);
    expect(downAt(table, idOf("b"), null)).toBe(START + 8000 + START_GRACE_MS);
  });

  it("shifts no time beyond now, because messages may be handled before the clock is read", () => {
    const table = sessions();
    const [b, c] = [idOf("b"), idOf("c")];
    for (const node of [A, b]) table.open(node, 1, NEW, START);
    table.heard(A, 1, START + 60_000);
    table.peerLost(b, START + 60_000);
    table.expect(c, START + 60_000);
    table.discountStall(60_000, START + 60_000);
    expect(downAt(table, A, null)).toBe(START + 60_000 + SESSION_SILENT_MS);
    expect(downAt(table, b, null)).toBe(START + 60_000 + SESSION_BROKEN_MS);
    expect(downAt(table, c, null)).toBe(START + 60_000 + START_GRACE_MS);
  });
});

describe("a session", () => {
  it("has a number, and a beat with another number does not count", () => {
    const table = sessions();
    expect(table.heard(A, 1, START)).toBe(false);
    table.open(A, 5, NEW, START);
    expect(table.heard(A, 4, START + 1)).toBe(false);
    expect(table.heard(A, 6, START + 1)).toBe(false);
    expect(downAt(table, A, null)).toBe(START + SESSION_SILENT_MS);
  });

  it("is replaced only by a later one", () => {
    const table = sessions();
    table.open(A, 5, NEW, START);
    table.open(A, 4, NEW, START + 1);
    expect(table.heard(A, 5, START + 2)).toBe(true);
    table.open(A, 6, NEW, START + 3);
    expect(table.heard(A, 5, START + 4)).toBe(false);
    expect(table.heard(A, 6, START + 4)).toBe(true);
  });

  it("takes over the usage that the session before it reported last", () => {
    const table = sessions();
    expect(table.usage(A)).toBeNull();
    table.open(A, 1, NEW, START);
    table.beat(A, USAGE, 0, START + 10);
    table.beat(A, null, 0, START + 20);
    expect(table.usage(A)).toEqual({ usage: USAGE, atMs: START + 10 });
    table.open(A, 2, NEW, START + 30);
    expect(table.usage(A)).toEqual({ usage: USAGE, atMs: START + 10 });
    table.delete(A);
    expect(table.usage(A)).toBeNull();
    expect(table.has(A)).toBe(false);
  });
});
