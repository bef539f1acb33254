import { describe, expect, it } from "vitest";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { LEASE_MS } from "../../state/nodes/lease.ts";
import type { NodeId } from "../../state/ids.ts";
import { taskId } from "../../state/ids.ts";
import type { TaskReport } from "../../state/tasks/task.ts";
import { idOf, nodeFacts, taskReport, USAGE } from "../../test/fixtures/cluster.ts";
import { REPORTS_RETRY_MS, SESSION_BEAT_MS, SESSION_OPEN_MS, SESSION_SILENT_MS } from "./timing.ts";
import type { NodeMessage, AssignmentUpdate } from "./message.ts";
import { ClusterClock } from "./cluster-clock.ts";
import { SessionClient } from "./session-client.ts";

const START = 1_000_000;
const [A, B, C] = [idOf("a"), idOf("b"), idOf("c")];
const FACTS = nodeFacts("w");

function report(task: string, state: TaskReport["state"] = "running"): TaskReport {
  return taskReport(taskId(task), state);
}

/** A worker with a clock and the messages that it has sent. */
class Worker {
  now = START;
  holders: readonly NodeId[] = [A, B, C];
  needsLease = false;
  leader: NodeId | null = null;
  current: TaskReport[] = [];
  #sent: { to: NodeId; message: NodeMessage }[] = [];
  readonly client = new SessionClient({
    raftId: 3,
    facts: FACTS,
    reports: () => this.current,
    members: () => "none",
    isConnected: () => true,
    clock: new ClusterClock(),
    send: (to, message) => this.#sent.push({ to, message }),
  });

  sent(): { to: NodeId; message: NodeMessage }[] {
    const sent = this.#sent;
    this.#sent = [];
    return sent;
  }

  /** The kinds and receivers of the messages since the last call. */
  said(): string[] {
    return this.sent().map(({ to, message }) => `${message.kind} ${to.slice(3)}`);
  }

  tick(afterMs = 100): void {
    this.now += afterMs;
    const said = { usage: USAGE, needsLease: this.needsLease };
    this.client.tick(this.leader, this.holders, said, this.now);
  }

  /** The number of the session that the worker opened last. */
  opened(): number {
    for (const { message } of this.sent().toReversed()) {
      if (message.kind === "session-open") return message.session;
    }
    throw new Error("The worker has not asked for a session");
  }

  accept(session: number, seq: number, full: boolean): AssignmentUpdate | null {
    const set: AssignmentUpdate = {
      kind: "session-update",
      featureLevel: FEATURE_LEVEL,
      session,
      seq,
      full,
      tasks: { upsert: [], remove: [] },
      index: 1,
      members: null,
      joinSecret: "secret",
    };
    return this.client.accept(set, this.now);
  }

  /** Opens a session with node a. */
  open(): number {
    this.leader = A;
    this.tick();
    const session = this.opened();
    this.accept(session, 10, true);
    this.leader = null;
    return session;
  }

  report(...reports: readonly TaskReport[]): void {
    this.client.report(reports, this.now);
  }

  /**
   * The batches of reports since the last call, each with its number and the states of its tasks.
   */
  batches(): string[] {
    return this.sent().flatMap(({ message }) =>
      message.kind === "session-reports"
        ? [`${message.batch}: ${message.reports.map((r) => `${r.task} ${r.state}`).join(", ")}`]
        : [],
    );
  }
}

describe("a node with new addresses", () => {
  const there = ["/ip4/10.0.0.9/tcp/7400"];

  it("reports them by opening another session, and in each later one", () => {
    const worker = new Worker();
    const first = worker.open();
    worker.client.changed({ addresses: there }, worker.now);
    const [opened] = worker.sent();
    expect(opened).toMatchObject({ to: A, message: { facts: { ...FACTS, addresses: there } } });
    const second = opened?.message.kind === "session-open" ? opened.message.session : 0;
    expect(second).toBeGreaterThan(first);
    expect(worker.accept(first, 11, false)).toBeNull();
    expect(worker.accept(second, 1, true)).not.toBeNull();
    worker.client.peerLost(A);
    worker.leader = B;
    worker.tick();
    expect(worker.sent()[0]?.message).toMatchObject({ facts: { addresses: there } });
  });

  it("opens no session if they are the same as before, or if it has found no manager yet", () => {
    const worker = new Worker();
    worker.client.changed({ addresses: there }, worker.now);
    expect(worker.sent()).toEqual([]);
    worker.leader = A;
    worker.tick();
    expect(worker.sent()[0]?.message).toMatchObject({ facts: { addresses: there } });
    worker.client.changed({ addresses: [...there] }, worker.now);
    expect(worker.sent()).toEqual([]);
  });
});

describe("finding the manager", () => {
  it("opens a session with Raft's leader and sends its facts and all reports", () => {
    const worker = new Worker();
    worker.leader = B;
    worker.current = [report("t1")];
    worker.tick();
    const session = worker.now;
    expect(worker.sent()).toEqual([
      {
        to: B,
        message: {
          kind: "session-open",
          session,
          raftId: 3,
          facts: FACTS,
          reports: [report("t1")],
          members: "none",
        },
      },
    ]);
    expect(worker.client.manager).toBeNull();
  });

  it("asks one log holder after the other, with pauses, until one answers", () => {
    const worker = new Worker();
    const asked: string[] = [];
    for (let i = 0; i < 4 * 5; i++) {
      worker.tick(SESSION_OPEN_MS / 5);
      asked.push(...worker.said());
    }
    expect(asked).toEqual(["b", "c", "a", "b"].map((to) => `session-open ${to}`));
  });

  it.each([400, 700, 2_000, 5_000])("reaches a manager that answers after %i ms", (lateMs) => {
    const worker = new Worker();
    worker.leader = A;
    const openings: number[] = [];
    let answered = 0;
    while (worker.client.manager === null && worker.now < START + 4 * lateMs) {
      worker.tick();
      if (worker.sent().length > 0) openings.push(worker.now);
      const oldest = openings[answered] ?? Infinity;
      if (worker.now >= oldest + lateMs) worker.accept(oldest, (answered += 1), true);
    }
    expect(worker.client.manager).toBe(A);
    expect(openings.length).toBeLessThanOrEqual(1 + lateMs / SESSION_OPEN_MS);
  });

  it("is no more patient after a late update of a session that was open", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.tick(SESSION_SILENT_MS + 1);
    worker.accept(session, 11, false);
    worker.tick(SESSION_OPEN_MS);
    expect(worker.said()).toEqual(["session-open b", "session-open c"]);
  });

  it.each([1, 2, 3])("loses its patience with the slow manager, after %i openings", (turns) => {
    const worker = new Worker();
    worker.tick();
    const first = worker.opened();
    for (let turn = 0; turn < turns; turn++) worker.tick(3_000);
    worker.accept(first, 1, true);
    worker.client.refused(worker.opened(), A, worker.now);
    worker.client.peerLost(A);
    worker.sent();
    for (const _ of worker.holders) worker.tick(SESSION_OPEN_MS);
    expect(new Set(worker.sent().map(({ to }) => to))).toEqual(new Set(worker.holders));
  });

  it("sends nothing while it knows no other node", () => {
    const worker = new Worker();
    worker.holders = [];
    worker.tick();
    expect(worker.sent()).toEqual([]);
    worker.holders = [C];
    worker.tick();
    expect(worker.said()).toEqual(["session-open c"]);
  });

  it("asks the node that a refusal names at once", () => {
    const worker = new Worker();
    worker.tick();
    worker.client.refused(worker.opened(), A, worker.now);
    const [open] = worker.sent();
    expect(open).toMatchObject({ to: A, message: { kind: "session-open" } });
  });

  it("waits before it asks again if a refusal names no other node", () => {
    const worker = new Worker();
    worker.tick();
    const session = worker.opened();
    worker.client.refused(session, null, worker.now);
    worker.client.refused(session, B, worker.now);
    worker.tick();
    expect(worker.sent()).toEqual([]);
    worker.tick(SESSION_OPEN_MS);
    expect(worker.said()).toEqual(["session-open c"]);
  });

  it("ignores the refusal of an earlier session", () => {
    const worker = new Worker();
    worker.tick();
    worker.client.refused(worker.opened() - 1, A, worker.now);
    expect(worker.sent()).toEqual([]);
  });

  it("counts as done when the first update of the session has come", () => {
    const worker = new Worker();
    const session = worker.open();
    expect(worker.client.manager).toBe(A);
    worker.client.refused(session, null, worker.now);
    expect(worker.client.manager).toBeNull();
    worker.tick();
    expect(worker.said()).toEqual(["session-open b"]);
  });

  it("opens another session when Raft has another leader", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.leader = C;
    worker.tick();
    expect(worker.sent()).toMatchObject([{ to: C, message: { kind: "session-open" } }]);
    // Updates of the earlier manager are ignored.
    expect(worker.accept(session, 11, false)).toBeNull();
    expect(worker.client.manager).toBeNull();
  });

  it("opens another session when the stream to its manager breaks, but not for other streams", () => {
    const worker = new Worker();
    worker.open();
    worker.client.peerLost(B);
    expect(worker.client.manager).toBe(A);
    worker.client.peerLost(A);
    worker.tick();
    expect(worker.said()).toEqual(["session-open b"]);
  });

  it("never uses a session number twice, even if the clock is set back", () => {
    const worker = new Worker();
    worker.tick();
    const session = worker.opened();
    worker.client.refused(session, A, START - 5000);
    expect(worker.opened()).toBe(session + 1);
  });
});

describe("a session", () => {
  it("tells the cluster's feature level, which is only a guess until then", () => {
    const worker = new Worker();
    expect(worker.client.knowsFeatureLevel).toBe(false);
    worker.open();
    expect(worker.client).toMatchObject({ knowsFeatureLevel: true, featureLevel: FEATURE_LEVEL });
  });

  it("sends a beat every second with the usage and the last update, and at once after an update", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.tick();
    expect(worker.sent()).toEqual([
      { to: A, message: { kind: "session-beat", session, usage: USAGE, seq: 10, lease: null } },
    ]);
    worker.tick(SESSION_BEAT_MS - 1);
    expect(worker.sent()).toEqual([]);
    worker.tick(1);
    expect(worker.said()).toEqual(["session-beat a"]);
    worker.accept(session, 11, false);
    worker.tick();
    expect(worker.sent()).toMatchObject([{ message: { kind: "session-beat", seq: 11 } }]);
  });

  it("asks for a lease with each beat while a task needs one", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.needsLease = true;
    worker.tick();
    const askedAtMs = worker.now;
    expect(worker.sent()).toMatchObject([{ message: { kind: "session-beat", lease: 1 } }]);
    worker.tick(SESSION_BEAT_MS);
    expect(worker.sent()).toMatchObject([{ message: { lease: 2 } }]);
    // The lease begins when it is asked for, however late the answer comes.
    expect(worker.client.leased(session, 2)).toBe(askedAtMs + SESSION_BEAT_MS + LEASE_MS);
    expect(worker.client.leased(session, 1)).toBe(askedAtMs + LEASE_MS);
    expect(worker.client.leased(session, 3), "never asked for").toBeNull();
    expect(worker.client.leased(session - 1, 2), "of an earlier session").toBeNull();
    worker.client.peerLost(A);
    const next = worker.open();
    expect(worker.client.leased(next, 2), "asked for in an earlier session").toBeNull();
  });

  it("is replaced after the manager was silent for too long", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.now += SESSION_SILENT_MS;
    worker.client.heard(session, worker.now);
    worker.tick(SESSION_SILENT_MS);
    expect(worker.client.manager).toBe(A);
    worker.client.heard(session - 1, worker.now);
    worker.sent();
    worker.tick(1);
    expect(worker.said()).toEqual(["session-open b"]);
    expect(worker.client.manager).toBeNull();
  });

  it("accepts updates in order, and ignores old ones and those after a gap", () => {
    const worker = new Worker();
    const session = worker.open();
    expect(worker.accept(session, 10, false)).toBeNull();
    expect(worker.accept(session, 9, true)).toBeNull();
    expect(worker.accept(session, 12, false)).toBeNull();
    expect(worker.accept(session, 11, false)).toMatchObject({ seq: 11 });
    expect(worker.accept(session, 12, false)).toMatchObject({ seq: 12 });
    // A full update is accepted even after a gap.
    expect(worker.accept(session, 20, true)).toMatchObject({ seq: 20 });
    expect(worker.accept(session, 19, false)).toBeNull();
  });

  it("ignores the updates of another session", () => {
    const worker = new Worker();
    const session = worker.open();
    expect(worker.accept(session + 1, 11, true)).toBeNull();
    expect(worker.accept(session, 11, false)).not.toBeNull();
  });
});

describe("reports", () => {
  it("wait for a session, and only the newest of each task is kept", () => {
    const worker = new Worker();
    worker.report(report("t1", "starting"));
    worker.report(report("t1"), report("t2"));
    expect(worker.sent()).toEqual([]);
    worker.open();
    worker.tick();
    expect(worker.batches()).toEqual(["1: t1 running, t2 running"]);
  });

  it("are sent at once, one batch at a time", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.report(report("t1", "starting"));
    expect(worker.batches()).toEqual(["1: t1 starting"]);
    worker.report(report("t1"));
    worker.report(report("t1", "complete"), report("t2"));
    worker.tick();
    expect(worker.batches()).toEqual([]);
    worker.client.acknowledged(session, 2, worker.now);
    worker.client.acknowledged(session - 1, 1, worker.now);
    expect(worker.batches()).toEqual([]);
    worker.client.acknowledged(session, 1, worker.now);
    expect(worker.batches()).toEqual(["2: t1 complete, t2 running"]);
    worker.client.acknowledged(session, 2, worker.now);
    worker.tick(5000);
    expect(worker.batches()).toEqual([]);
  });

  it("are repeated until they are acknowledged, or replaced by newer ones", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.report(report("t1", "starting"), report("t2"));
    worker.report(report("t1"));
    expect(worker.batches()).toHaveLength(1);
    worker.tick(2999);
    expect(worker.batches()).toEqual([]);
    worker.tick(1);
    expect(worker.batches()).toEqual(["2: t1 running, t2 running"]);
    // The second batch replaced the first, whose late acknowledgement does not count.
    worker.client.acknowledged(session, 1, worker.now);
    worker.client.heard(session, worker.now);
    worker.tick(3000);
    expect(worker.batches()).toEqual(["3: t1 running, t2 running"]);
  });

  it("that a session did not deliver go to the next one", () => {
    const worker = new Worker();
    const session = worker.open();
    worker.report(report("t1"));
    worker.client.refused(session, B, worker.now);
    const next = worker.opened();
    worker.client.acknowledged(session, 1, worker.now);
    worker.accept(next, 1, true);
    worker.tick();
    expect(worker.batches()).toEqual(["2: t1 running"]);
  });

  it("that were sent with the opening of a session are also repeated until they are acknowledged", () => {
    const worker = new Worker();
    worker.current = [report("t1", "stopped")];
    const session = worker.open();
    worker.accept(session, 1, true);
    worker.sent();
    const again = (): NodeMessage[] =>
      worker
        .sent()
        .map(({ message }) => message)
        .filter(({ kind }) => kind === "session-reports");
    worker.tick(REPORTS_RETRY_MS);
    expect(again()).toMatchObject([{ session, reports: worker.current }]);
    const other = new Worker();
    other.current = worker.current;
    const opened = other.open();
    other.accept(opened, 1, true);
    other.client.acknowledged(opened, 0, other.now);
    other.tick(REPORTS_RETRY_MS);
    expect(other.sent().map(({ message }) => message.kind)).not.toContain("session-reports");
  });
});
