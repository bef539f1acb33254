import { describe, expect, it } from "vitest";
import { FEATURE_LEVEL } from "../../../state/feature-level.ts";
import { present } from "../../../lib/assert.ts";
import { taskId } from "../../../state/ids.ts";
import type { NodeId } from "../../../state/ids.ts";
import { idOf, serviceSpec, taskReport, TestCluster } from "../../../test/fixtures/cluster.ts";
import type { Member, MemberDelta, AssignmentUpdate } from "../message.ts";
import {
  MEMBER_BOUNDS,
  MEMBERS_MAX_MS,
  MEMBERS_MS,
  MEMBERS_PER_TURN,
  UPDATE_LOST_MAX_MS,
  UPDATE_LOST_MS,
} from "../timing.ts";
import { SessionTable } from "./worker-sessions.ts";

/** What a worker without tasks and without a member list sends to open a session. */
const NEW = { reports: [], membersRevision: -1 };
const START = 1_000_000;
const NOTHING = { cpuMilli: 0, memoryMib: 0, diskMib: 0 };
const A = idOf("a");

function sessions(): SessionTable {
  return new SessionTable(START);
}

/** Returns when the node is declared down, given that one of its observers can't reach it. */
const KEYS = { memberSecret: "member", memberKey: "key" };
const MEMBER: Member = { id: A, raftId: 1, name: "a", addresses: [], holdsLog: true, votes: true };

function noChange(): MemberDelta {
  return { whole: false, upsert: [], gone: [] };
}

const WHOLE = { whole: true, upsert: [MEMBER], gone: [] };

/** The sessions of a manager. Node a has opened session 1 and has one task. */
class Bench {
  readonly cluster = new TestCluster();
  readonly table = sessions();
  now = START;
  revision = 1;
  /**
   * The default member list delta, for revisions that are not in `changes`; null if the manager no
   * longer knows the delta.
   */
  change: MemberDelta | null = null;
  /** The changes of the member list since each of these revisions. */
  readonly changes: Map<number, MemberDelta> = new Map();

  constructor() {
    this.cluster.apply({
      kind: "cluster-init",
      clusterId: "c1",
      joinSecret: "secret",
      featureLevel: FEATURE_LEVEL,
    });
    this.cluster.admit("a");
    this.cluster.put("web", serviceSpec("front"));
    this.cluster.settle();
    this.table.open(A, 1, NEW, this.now);
  }

  get task(): string {
    return this.cluster.task("web", "front", 1).id;
  }

  /** Returns the update that is due for node a; null if there is none. */
  update(): AssignmentUpdate | null {
    const since = (revision: number): MemberDelta | null =>
      this.changes.get(revision) ?? this.change;
    const members = { list: [MEMBER], revision: this.revision, since, index: 1, keys: KEYS };
    const due = this.table.updates(this.cluster.state, members, this.now);
    const [first, ...more] = due;
    if (more.length > 0 || (first !== undefined && first.to !== A))
      throw new Error("An update is due for another node");
    return first?.message ?? null;
  }

  /** Returns the update that is due for node a, and throws if there is none. */
  due(): AssignmentUpdate {
    const update = this.update();
    if (update === null) throw new Error("No update is due");
    return update;
  }

  beat(seq: number): void {
    this.table.beat(A, null, seq, this.now);
  }

  /** Whether a worker that goes on acknowledging only `seq` gets another full update. */
  isFullAgain(seq: number): boolean {
    this.now += UPDATE_LOST_MAX_MS;
    this.beat(seq);
    return this.update()?.full === true;
  }

  stop(): void {
    this.cluster.apply({ kind: "job-stop", job: "web", service: null });
    this.cluster.pass();
    this.table.touch(A);
  }
}

describe("a node that was declared down", () => {
  it("gets no update before it is ready again, and then learns which tasks it has lost", () => {
    const bench = new Bench();
    bench.beat(bench.due().seq);
    bench.cluster.liveness("a", "down");
    bench.table.touch(A);
    expect(bench.update()).toBeNull();
    bench.cluster.liveness("a", "ready");
    bench.table.touch(A);
    expect(bench.update()).toMatchObject({ full: false, tasks: { remove: [bench.task] } });
  });

  it("gets updates while it flaps", () => {
    const bench = new Bench();
    bench.cluster.liveness("a", "down");
    bench.table.damp(A);
    expect(bench.update()).toMatchObject({ full: true, tasks: { upsert: [], remove: [] } });
  });

  it("counts as running a task while its worker reports so and was not told to remove it", () => {
    const bench = new Bench();
    const task = taskId(bench.task);
    const other = taskId("zz-0");
    expect(bench.table.isRunning(A, task)).toBe(false);
    bench.table.reported(A, [taskReport(task, "running"), taskReport(other, "running")]);
    expect([task, other].map((id) => bench.table.isRunning(A, id))).toEqual([true, true]);
    bench.due();
    expect([task, other].map((id) => bench.table.isRunning(A, id))).toEqual([true, false]);
    bench.table.reported(A, [taskReport(task, "failed")]);
    expect(bench.table.isRunning(A, task)).toBe(false);
  });

  it("knows its tasks once it has acknowledged an update since it was last declared down or ready", () => {
    const bench = new Bench();
    const knowsTasks = (): boolean =>
      bench.table.knowsLiveness(present(bench.cluster.state.nodes.get(A), "it was admitted"));
    expect(knowsTasks()).toBe(false);
    const { seq } = bench.due();
    expect(knowsTasks(), "sent, but not acknowledged").toBe(false);
    bench.beat(seq);
    expect(knowsTasks()).toBe(true);
    bench.cluster.liveness("a", "down");
    bench.cluster.liveness("a", "ready");
    expect(knowsTasks(), "it was down since then").toBe(false);
    // This makes an update due, although no task has changed.
    bench.table.touch(A);
    const next = bench.due();
    bench.beat(next.seq - 1);
    expect(knowsTasks()).toBe(false);
    bench.beat(next.seq);
    expect(knowsTasks()).toBe(true);
    bench.table.open(A, 2, NEW, bench.now);
    expect(knowsTasks(), "another session").toBe(false);
  });
});

describe("the updates of a session", () => {
  it("bring the changes since an edition, even if no other worker lacks them", () => {
    const { table, cluster } = new Bench();
    const list = Array.from({ length: 1_000 }, (_, i) => ({ ...MEMBER, id: idOf(`n${i}`) }));
    const sharing = {
      bounds: { ...MEMBER_BOUNDS, longSections: 0 },
      hash: () => "hash",
      publish: () => ({ hash: "hash", digest: "digest" }),
      urgentSince: noChange,
    };
    const since = (revision: number): MemberDelta | null => (revision < 0 ? null : noChange());
    const update = (revision: number, afterMs: number): AssignmentUpdate | undefined => {
      const members = { list, revision, since, index: 1, keys: KEYS, sharing };
      return table.updates(cluster.state, members, START + afterMs)[0]?.message;
    };
    expect(update(1, 0)?.members?.excerpt).toBeDefined();
    table.open(A, 2, { ...NEW, needsAll: true }, START);
    expect(update(2, 0)?.members?.upsert).toBe(list);
    expect(update(2, MEMBERS_MS)).toBeUndefined();
    table.open(A, 3, NEW, START + MEMBERS_MS);
    const excerpt = present(update(2, MEMBERS_MS), "a full update is due");
    expect(excerpt.members?.excerpt).toBeDefined();
    table.beat(A, null, excerpt.seq, START + MEMBERS_MS);
    expect(update(2, MEMBERS_MS + MEMBERS_MAX_MS)?.members).toMatchObject({ whole: false });
  });

  it("begin with all tasks, all members and the join secret", () => {
    const bench = new Bench();
    expect(bench.update()).toMatchObject({
      session: 1,
      seq: START,
      full: true,
      tasks: { upsert: [{ task: bench.task, desired: "running" }], remove: [] },
      members: WHOLE,
      joinSecret: "secret",
    });
    expect(bench.update()).toBeNull();
  });

  it("have only changes after the first was acknowledged", () => {
    const bench = new Bench();
    const { seq } = bench.due();
    bench.beat(seq);
    bench.table.touch(A);
    expect(bench.update()).toBeNull();
    bench.stop();
    expect(bench.update()).toMatchObject({
      seq: seq + 1,
      full: false,
      tasks: { upsert: [{ task: bench.task, desired: "stopped" }] },
      members: null,
    });
    expect(bench.update()).toBeNull();
  });

  it("are due for all workers when rows for every node may have changed", () => {
    const bench = new Bench();
    bench.beat(bench.due().seq);
    bench.cluster.apply({ kind: "job-stop", job: "web", service: null });
    bench.cluster.pass();
    expect(bench.update()).toBeNull();
    bench.table.touchAll();
    expect(bench.update()).toMatchObject({ tasks: { upsert: [{ desired: "stopped" }] } });
  });

  it("have the changes of the member list", () => {
    const bench = new Bench();
    bench.beat(bench.due().seq);
    bench.revision += 1;
    bench.change = { whole: false, upsert: [{ ...MEMBER, name: "b" }], gone: [idOf("c")] };
    bench.now += MEMBERS_MS;
    const { change: members } = bench;
    const update = bench.update();
    expect(update).toMatchObject({ full: false, members });
    expect(update).not.toHaveProperty("tasks");
    expect(bench.update()).toBeNull();
  });

  it("have all members if the manager does not know what changed", () => {
    const bench = new Bench();
    bench.beat(bench.due().seq);
    bench.revision += 1;
    bench.now += MEMBERS_MS;
    expect(bench.update()).toMatchObject({ full: false, members: WHOLE });
  });

  it("have tasks at once, and combine quick changes of the member list", () => {
    const bench = new Bench();
    bench.beat(bench.due().seq);
    bench.revision += 1;
    expect(bench.update()).toBeNull();
    bench.stop();
    expect(bench.update()).toMatchObject({ full: false, tasks: { upsert: [{}] }, members: null });
    bench.revision += 1;
    bench.now += MEMBERS_MS;
    expect(bench.update()).toMatchObject({ members: WHOLE });
  });

  it("never have a new task before the removal of a member that it may replace", () => {
    const bench = new Bench();
    bench.beat(bench.due().seq);
    bench.revision += 1;
    bench.change = { whole: false, upsert: [], gone: [idOf("c")] };
    bench.cluster.put("other", serviceSpec("front"));
    bench.cluster.settle();
    bench.table.touch(A);
    const tasks = { upsert: [{ desired: "running" }] };
    expect(bench.update()).toMatchObject({ full: false, tasks, members: bench.change });
  });

  it("have only changes while the first is under way, and begin anew if that was lost", () => {
    const bench = new Bench();
    const { seq } = bench.due();
    bench.stop();
    expect(bench.update()).toMatchObject({
      seq: seq + 1,
      full: false,
      tasks: { upsert: [{ task: bench.task, desired: "stopped" }] },
      members: null,
    });
    bench.now += UPDATE_LOST_MS + 1;
    bench.beat(0);
    expect(bench.update()).toMatchObject({ full: true, tasks: { upsert: [{}] }, members: WHOLE });
  });

  it.each([1, 3, 6, 12])("are seldom full for a worker that is %i s behind", (lateS) => {
    const bench = new Bench();
    const seqs = [bench.due().seq];
    let fulls = 0;
    for (let second = 1; second <= 60; second++) {
      bench.now += 1_000;
      bench.beat(seqs[second - lateS] ?? 0);
      bench.cluster.put(`job-${second}`, serviceSpec("front", { reservations: NOTHING }));
      bench.cluster.settle();
      bench.table.touch(A);
      const { seq, full } = bench.due();
      seqs.push(seq);
      if (full) fulls += 1;
    }
    expect(fulls).toBeLessThanOrEqual(Math.log2(lateS));
  });

  it("bring changes of a long member list less often, and the first one at once", () => {
    const bench = new Bench();
    bench.beat(bench.due().seq);
    const list = Array.from({ length: 1_000 }, () => MEMBER);
    const sentAt: number[] = [];
    bench.now += MEMBERS_MAX_MS;
    for (let ms = 0; ms < 3 * MEMBERS_MAX_MS; ms += MEMBERS_MS) {
      // One node joins in each turn of the first two seconds.
      if (ms < 2_000) bench.revision += 1;
      const members = { list, revision: bench.revision, since: noChange, index: 1, keys: KEYS };
      if (bench.table.updates(bench.cluster.state, members, bench.now + ms).length > 0)
        sentAt.push(ms);
    }
    expect(sentAt).toEqual([0, MEMBERS_MAX_MS]);
  });

  it("are full again after one was lost, which the manager notices after two beats", () => {
    const bench = new Bench();
    const { seq } = bench.due();
    bench.beat(seq);
    bench.stop();
    bench.due();
    bench.now += 2000;
    bench.beat(seq);
    expect(bench.update()).toBeNull();
    bench.now += 1;
    bench.beat(seq);
    expect(bench.update()).toMatchObject({
      seq: seq + 2,
      full: true,
      tasks: { upsert: [{ task: bench.task, desired: "stopped" }] },
    });
    // Acknowledging an earlier update is not enough.
    bench.beat(seq + 1);
    expect(bench.isFullAgain(seq + 1)).toBe(true);
    bench.beat(seq + 3);
    bench.table.touch(A);
    expect(bench.update()).toBeNull();
  });

  it("continue with higher numbers when a worker repeats the opening of its session", () => {
    const bench = new Bench();
    const { seq } = bench.due();
    bench.beat(seq);
    bench.stop();
    expect(bench.due().seq).toBe(seq + 1);
    bench.table.open(A, 1, NEW, bench.now);
    expect(bench.update()).toMatchObject({ seq: seq + 2, full: true });
    // Acknowledgements from before the second opening do not count.
    expect(bench.isFullAgain(seq + 1)).toBe(true);
  });

  it("begin with only the changes for a worker whose member list the manager knows", () => {
    const bench = new Bench();
    bench.changes.set(7, { whole: false, upsert: [], gone: [idOf("c")] });
    bench.table.open(A, 2, { ...NEW, membersRevision: 7 }, bench.now);
    const members = { whole: false, upsert: [], gone: [idOf("c")] };
    expect(bench.update()).toMatchObject({ seq: START, full: true, members });
    bench.now += UPDATE_LOST_MS + 1;
    bench.beat(0);
    expect(bench.update()).toMatchObject({ full: true, tasks: { upsert: [{}] }, members });
    bench.table.open(A, 3, { ...NEW, membersRevision: 8 }, bench.now);
    expect(bench.update()).toMatchObject({ full: true, members: WHOLE });
  });

  it("have no second member list while the first is under way", () => {
    const bench = new Bench();
    const { seq } = bench.due();
    bench.revision += 1;
    bench.now += MEMBERS_MS;
    expect(bench.update()).toBeNull();
    bench.beat(seq);
    expect(bench.update()).toMatchObject({ full: false, members: WHOLE });
  });

  it("share the object of a whole member list, so that it is encoded once", () => {
    const bench = new Bench();
    bench.cluster.admit("b", "c");
    for (const name of ["b", "c"]) bench.table.open(idOf(name), 1, NEW, bench.now);
    const list = { list: [MEMBER], revision: 1, since: () => null, index: 1, keys: KEYS };
    const updates = bench.table.updates(bench.cluster.state, list, bench.now);
    const lists = updates.map(({ message }) => message.members);
    expect(lists).toHaveLength(3);
    expect(lists[0]).toEqual(WHOLE);
    expect(new Set(lists).size).toBe(1);
  });

  it("have whole member lists for a few workers in each turn", () => {
    const bench = new Bench();
    const { state } = bench.cluster;
    const list = Array.from({ length: MEMBERS_PER_TURN / 2 }, () => MEMBER);
    const members = { list, revision: 1, since: () => null, index: 1, keys: KEYS };
    bench.cluster.admit("b", "c", "d", "e");
    for (const name of ["b", "c", "d", "e"]) bench.table.open(idOf(name), 1, NEW, bench.now);
    const told: NodeId[][] = [];
    do told.push(bench.table.updates(state, members, bench.now).map(({ to }) => to));
    while (bench.table.hasMore);
    expect(told).toEqual([[A, idOf("b")], [idOf("c"), idOf("d")], [idOf("e")]]);
    expect(bench.table.updates(state, members, bench.now)).toEqual([]);
    // Workers that need only the changes don't have to wait for another turn.
    for (const name of ["b", "c", "d", "e"]) {
      bench.table.open(idOf(name), 2, { ...NEW, membersRevision: 1 }, bench.now);
    }
    const known = { ...members, since: noChange };
    expect(bench.table.updates(state, known, bench.now)).toHaveLength(4);
    expect(bench.table.hasMore).toBe(false);
  });

  it("are full even after a worker has acknowledged numbers that were never sent", () => {
    const bench = new Bench();
    bench.beat(Number.MAX_SAFE_INTEGER);
    expect(bench.due().full).toBe(true);
    expect(bench.isFullAgain(0)).toBe(true);
  });

  it("wait until the node is in the state", () => {
    const bench = new Bench();
    bench.table.open(idOf("b"), 1, NEW, bench.now);
    bench.due();
    bench.cluster.admit("b");
    const due = bench.table.updates(
      bench.cluster.state,
      { list: [MEMBER], revision: 1, since: () => null, index: 1, keys: KEYS },
      bench.now,
    );
    expect(due).toMatchObject([{ to: "id-b", message: { full: true, tasks: { upsert: [] } } }]);
  });
});

it("a late or repeated message does not hide that a task runs, which would stall a rollout", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  cluster.put("j", serviceSpec("s"));
  cluster.pass();
  const [table, task] = [sessions(), cluster.task("j", "s", 1)];
  const opening = { ...NEW, reports: [taskReport(task.id, "starting")] };
  table.open(A, 1, opening, START);
  expect(table.takeBatch(A, 2)).toBe(true);
  table.reported(A, [taskReport(task.id, "running")]);
  table.open(A, 1, opening, START);
  expect([table.takeBatch(A, 1), table.isRunning(A, task.id)]).toEqual([false, true]);
  table.open(A, 2, opening, START);
  expect([table.takeBatch(A, 1), table.isRunning(A, task.id)]).toEqual([true, false]);
});
