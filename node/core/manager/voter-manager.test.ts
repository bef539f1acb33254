import { describe, expect, it } from "vitest";
import type { Message } from "../../../consensus/message.ts";
import { Prng } from "../../../lib/prng.ts";
import { ClusterState } from "../../../state/cluster.ts";
import type { Command } from "../../../state/command.ts";
import { idOf, nodeFacts } from "../../../test/fixtures/cluster.ts";
import { afterWrite, EMPTY_DISK } from "../ports/disk.ts";
import { bootstrap } from "../bootstrap.ts";
import { AUTOPILOT_MS, LOG_BOUNDS, REPLACE_AFTER_MS, TICK_MS } from "../timing.ts";
import { VoterManager } from "./voter-manager.ts";
import { Replica } from "../replica.ts";
import { IDENTITY_SECRETS } from "../../../test/fixtures/secrets.ts";

const STEP_MS = 10;

/**
 * A cluster with one voter, whose disk writes are instant. Two other nodes take `lagMs` for each
 * answer.
 */
class Growing {
  readonly replica: Replica;
  readonly voterManager: VoterManager;
  readonly removed: Set<string> = new Set();
  readonly #lagMs: number;
  readonly #answers: { readonly atMs: number; readonly message: Message }[] = [];
  #now = 0;
  /** From this time on, the other nodes get no entries, but still answer heartbeats. */
  stuckAtMs: number = Infinity;

  constructor(lagMs: number) {
    this.#lagMs = lagMs;
    const image = afterWrite(EMPTY_DISK, bootstrap(IDENTITY_SECRETS, idOf("a"), nodeFacts("a"), 0));
    this.replica = new Replica(1, image, new ClusterState(), new Prng(1), LOG_BOUNDS);
    this.#settle();
    this.replica.raft.campaign();
    this.#settle();
    for (const name of ["b", "c"])
      this.write({
        kind: "node-admit",
        joinSecret: IDENTITY_SECRETS.joinSecret,
        node: idOf(name),
        facts: nodeFacts(name),
      });
    this.voterManager = new VoterManager(
      {
        self: idOf("a"),
        replica: this.replica,
        replaceAfterMs: REPLACE_AFTER_MS,
        hasSession: () => true,
        isUndialable: () => false,
        isBeingRemoved: (node) => this.removed.has(node),
        awaitsReplacement: () => false,
        propose: (command) => this.write(command),
        note: () => {},
      },
      0,
    );
  }

  get now(): number {
    return this.#now;
  }

  /** Stalls the manager's process. The answers that are under way wait for it. */
  stall(forMs: number): void {
    this.#now += forMs;
    for (const { message } of this.#answers.splice(0)) this.replica.raft.step(message);
    this.voterManager.tick(this.#now);
    this.#settle();
  }

  write(command: Command): void {
    this.replica.propose({ command, timeMs: this.#now, key: null, since: null });
    this.#settle();
  }

  /** Writes every 10 ms until there are that many voters, but for `forMs` at most. */
  run(forMs: number, voters: number = 3): void {
    const endMs = this.#now + forMs;
    while (this.#now < endMs && this.replica.membership.voters.length < voters) {
      this.#now += STEP_MS;
      for (const { message } of this.#answers.filter(({ atMs }) => atMs === this.#now))
        this.replica.raft.step(message);
      this.write({ kind: "config-put", name: "x", data: "", ifVersion: null });
      if (this.#now % TICK_MS === 0) {
        this.replica.tick();
        this.voterManager.tick(this.#now);
      }
      this.#settle();
    }
  }

  #settle(): void {
    let released: Message[] = [];
    for (;;) {
      const { persist, messages, applied } = this.replica.take(released);
      released = [];
      for (const message of messages) this.#answer(message);
      if (persist !== null) this.replica.persisted(persist.write, released);
      else if (applied.length === 0) return;
    }
  }

  #answer(message: Message): void {
    const { from, to, term } = message;
    const atMs = this.#now + this.#lagMs;
    if (message.kind === "append" && this.#now < this.stuckAtMs) {
      const index = message.prevIndex + message.entries.length;
      const reply = { kind: "append-reply", from: to, to: from, term, index } as const;
      this.#answers.push({ atMs, message: { ...reply, rejected: false } });
    } else if (message.kind === "heartbeat") {
      const reply = { kind: "heartbeat-reply", from: to, to: from, term } as const;
      this.#answers.push({ atMs, message: { ...reply, context: message.context } });
    }
  }
}

describe("a cluster with constant writes grows from one voter to three", () => {
  it.each([20, 90, 110, 150, 300])(
    "if the other nodes acknowledge entries after %i ms",
    (lagMs) => {
      const cluster = new Growing(lagMs);
      cluster.run(60_000);
      expect(cluster.replica.membership.voters).toEqual([1, 2, 3]);
    },
  );
});

/** The times of the ticks at which the manager may be anywhere on its way to three voters. */
const MOMENTS = Array.from({ length: 20 }, (_, tick) => tick * TICK_MS);

describe("the other nodes become no voters", () => {
  it("if they lack an entry that was committed more than half a second ago", () => {
    const agesMs = MOMENTS.flatMap((stuckAtMs) => {
      const cluster = new Growing(300);
      cluster.stuckAtMs = stuckAtMs;
      cluster.run(stuckAtMs + 2_000);
      return cluster.replica.membership.voters.length === 3 ? [cluster.now - stuckAtMs] : [];
    });
    expect(agesMs).not.toEqual([]);
    expect(Math.max(...agesMs)).toBeLessThanOrEqual(AUTOPILOT_MS);
  });

  it("by answers that have waited for a stalled manager", () => {
    for (const atMs of MOMENTS) {
      const cluster = new Growing(150);
      cluster.run(atMs);
      const { voters } = cluster.replica.membership;
      cluster.stall(5_000);
      expect(cluster.replica.membership.voters, `a stall at ${atMs}`).toEqual(voters);
    }
  });
});

it("a manager that has stepped down in the same turn changes no voters", () => {
  const cluster = new Growing(20);
  cluster.run(2_000, Infinity);
  const { raft } = cluster.replica;
  cluster.removed.add(idOf("c"));
  raft.step({ kind: "heartbeat-reply", from: 2, to: 1, term: raft.term + 1, context: 0 });
  cluster.voterManager.tick(cluster.now + AUTOPILOT_MS);
  expect([raft.role, raft.membership.voters]).toEqual(["follower", [1, 2, 3]]);
});
