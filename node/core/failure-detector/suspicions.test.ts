import { describe, expect, it } from "vitest";
import { idOf } from "../../../test/fixtures/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import { SUSPICION_MAX_MS, SUSPICION_VALID } from "../timing.ts";
import { Suspicions } from "./suspicions.ts";

const [A, B, X, Y, Z] = [idOf("a"), idOf("b"), idOf("x"), idOf("y"), idOf("z")];
const MEMBERS: ReadonlySet<NodeId> = new Set([A, B, X, Y, Z]);
const START = 1_000_000;
const VALID_MS = 3000;

function say(
  suspicions: Suspicions,
  observer: NodeId,
  subjects: readonly NodeId[],
  { atMs = START, ageMs = 500, validMs = VALID_MS } = {},
): void {
  const said = subjects.map((subject) => ({ subject, how: "silent" as const, ageMs }));
  suspicions.heard(observer, { kind: "alerts", alerts: said, validMs }, atMs);
}

function by(suspicions: Suspicions, subject: NodeId, now = START): NodeId[] {
  return suspicions.of(subject, now).map(({ observer }) => observer);
}

describe("suspicions", () => {
  it("name the observer, what it observed, and since when on this node's clock", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X]);
    expect(suspicions.of(X, START)).toMatchObject([
      { observer: A, how: "silent", sinceMs: START - 500 },
    ]);
    expect(suspicions.of(Y, START)).toEqual([]);
  });

  it("from several observers about several nodes are kept separately", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X, Y]);
    say(suspicions, B, [Y, Z]);
    say(suspicions, X, [A]);
    expect([X, Y, Z, A, B].map((node) => by(suspicions, node))).toEqual([
      [A],
      [A, B],
      [B],
      [X],
      [],
    ]);
  });

  it("of one observer are replaced as a whole; those of others stay", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X, Y]);
    say(suspicions, B, [X]);
    say(suspicions, A, [Y, Z]);
    expect([X, Y, Z].map((node) => by(suspicions, node))).toEqual([[B], [A], [A]]);
    say(suspicions, A, []);
    expect([X, Y, Z].map((node) => by(suspicions, node))).toEqual([[B], [], []]);
  });

  it("are kept once when an observer repeats them", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X]);
    say(suspicions, A, [X], { atMs: START + 1000, ageMs: 1500 });
    expect(suspicions.of(X, START + 1000)).toMatchObject([{ observer: A, sinceMs: START - 500 }]);
    expect(by(suspicions, X, START + 1000 + VALID_MS)).toEqual([A]);
    // If a message names the same subject twice, only one suspicion is kept.
    say(suspicions, B, [Y, Y]);
    expect(by(suspicions, Y)).toEqual([B]);
    suspicions.forget(B);
    expect(by(suspicions, Y)).toEqual([]);
  });

  it("expire even if tick was not called", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X]);
    say(suspicions, B, [X], { validMs: 9000 });
    expect(by(suspicions, X, START + VALID_MS)).toEqual([A, B]);
    expect(by(suspicions, X, START + VALID_MS + 1)).toEqual([B]);
    suspicions.tick(MEMBERS, START + VALID_MS + 1);
    expect(by(suspicions, X)).toEqual([B]);
  });

  it("expire even if their observer claims that they are valid forever", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X], { validMs: Number.MAX_SAFE_INTEGER });
    const lastMs = START + SUSPICION_VALID * SUSPICION_MAX_MS;
    expect(by(suspicions, X, lastMs)).toEqual([A]);
    expect(by(suspicions, X, lastMs + 1)).toEqual([]);
  });

  it("survive a tick while they are valid", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X, Y]);
    suspicions.tick(MEMBERS, START + VALID_MS);
    expect([by(suspicions, X), by(suspicions, Y)]).toEqual([[A], [A]]);
  });

  it("are dropped when their observer is no longer a member", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X, Y]);
    say(suspicions, B, [X]);
    suspicions.tick(new Set([B, X, Y]), START);
    expect([by(suspicions, X), by(suspicions, Y)]).toEqual([[B], []]);
  });

  it("are dropped on request, also for an observer without suspicions", () => {
    const suspicions = new Suspicions();
    say(suspicions, A, [X]);
    suspicions.forget(B);
    expect(by(suspicions, X)).toEqual([A]);
    suspicions.forget(A);
    expect(by(suspicions, X)).toEqual([]);
  });
});
