import { describe, expect, it } from "vitest";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { encodeChange, type ConfChangeSingle } from "../../consensus/membership.ts";
import type { Entry } from "../../consensus/message.ts";
import { Raft } from "../../consensus/raft.ts";
import { Prng } from "../../lib/prng.ts";
import { ClusterState, decodeEnvelope, encodeEnvelope } from "../../state/cluster.ts";
import type { Command } from "../../state/command.ts";
import { idOf, jobPut, nodeFacts, serviceSpec } from "../../test/fixtures/cluster.ts";
import { afterWrite, type DiskImage, EMPTY_DISK } from "./ports/disk.ts";
import { type Recoverable, recoveryWrite, surveyRecovery } from "./recover.ts";

const PEERS = [{ id: idOf("b"), raftId: 2, addresses: [] }];

/** The log of a cluster with nodes a, b and c (raft ids 1, 2, 3) on the disk of one of them. */
class Log {
  readonly entries: Entry[] = [];
  term = 1;

  constructor() {
    this.conf({ op: "add-voter", id: 1 });
    this.command({
      kind: "cluster-init",
      clusterId: "old",
      joinSecret: "old-secret",
      featureLevel: FEATURE_LEVEL,
    });
    for (const name of ["a", "b", "c"]) {
      this.command({
        kind: "node-admit",
        joinSecret: "old-secret",
        node: idOf(name),
        facts: nodeFacts(name),
      });
    }
    this.command(jobPut("web", serviceSpec("s")));
  }

  conf(...changes: ConfChangeSingle[]): this {
    return this.#add("conf", encodeChange({ changes }));
  }

  command(command: Command): this {
    const timeMs = 100 * (this.entries.length + 1);
    const renewal = command.kind === "node-remove" ? { joinSecret: "renewed" } : {};
    return this.#add(
      "normal",
      encodeEnvelope({ command, timeMs, key: null, since: null, ...renewal }),
    );
  }

  inTerm(term: number): this {
    this.term = term;
    return this;
  }

  /** The empty entry with which a leader begins its term. */
  noop(): this {
    return this.#add("normal", new Uint8Array());
  }

  threeVoters(): this {
    return this.conf({ op: "add-voter", id: 2 }, { op: "add-voter", id: 3 }).conf();
  }

  image(name: string, uncommitted = 0): DiskImage {
    const raftId = ["a", "b", "c"].indexOf(name) + 1;
    return {
      ...EMPTY_DISK,
      identity: {
        clusterId: "old",
        node: idOf(name),
        raftId,
        peers: PEERS,
        memberSecret: "old-member",
        joinSecret: "old-secret",
      },
      hardState: { term: this.term, vote: 2, commit: this.entries.length - uncommitted },
      entries: this.entries,
    };
  }

  #add(kind: Entry["kind"], data: Uint8Array): this {
    this.entries.push({ term: this.term, index: this.entries.length + 1, kind, data });
    return this;
  }
}

function surveyed(image: DiskImage, state = new ClusterState()): Recoverable {
  const found = surveyRecovery(image, state);
  if ("code" in found) throw new Error(found.message);
  return found;
}

const NEW = { clusterId: "new", joinSecret: "new-secret", memberSecret: "new-member" };

/** Recovers the cluster, then starts Raft and the state from the disk, as a node does. */
function recovered(
  image: DiskImage,
  before: () => ClusterState = () => new ClusterState(),
): { raft: Raft; state: ClusterState; after: DiskImage } {
  const found = surveyed(image, before());
  const after = afterWrite(image, recoveryWrite(found, NEW));
  const raftId = image.identity?.raftId ?? 0;
  const config = {
    id: raftId,
    electionTicks: 10,
    heartbeatTicks: 1,
    quietTicks: 1,
    maxMessageBytes: 1 << 20,
    maxInflight: 8,
    maxInflightBytes: 1 << 20,
    maxUncommittedBytes: 1 << 20,
    maxApply: 1_000,
    maxApplyBytes: 1 << 20,
    maxApplyLag: 1_000,
  };
  const raft = new Raft(config, new Prng(1), after);
  const state = before();
  for (let ticks = 0; ticks < 100 && raft.role !== "leader"; ticks += 1) {
    const { committed, write, messages, durableMessages } = raft.ready();
    expect(messages).toEqual([]);
    raft.persisted(write);
    // A node that is alone sends messages only to itself.
    for (const message of durableMessages) {
      expect(message.to).toBe(raftId);
      raft.step(message);
    }
    for (const entry of committed) {
      if (entry.kind === "normal" && entry.data.length > 0)
        state.apply(entry.index, decodeEnvelope(entry.data));
      raft.applied(entry);
    }
    if (committed.length === 0) raft.tick();
  }
  return { raft, state, after };
}

/** Checks what must be true after every recovery. */
function expectAlone(
  { raft, state, after }: ReturnType<typeof recovered>,
  name: string,
  before: DiskImage,
): void {
  const raftId = before.identity?.raftId;
  expect(raft.membership).toEqual({
    voters: [raftId],
    outgoing: [],
    learners: [],
    learnersNext: [],
  });
  expect(raft.term).toBeGreaterThan(before.hardState.term);
  // The recovery's entries must have a new term, even before any election.
  const seen = Math.max(before.hardState.term, before.entries.at(-1)?.term ?? 0);
  expect(after.hardState).toMatchObject({ term: seen + 1, vote: raftId });
  expect(after.identity).toEqual({
    ...before.identity,
    clusterId: "new",
    peers: [],
    joinSecret: "new-secret",
    memberSecret: "new-member",
  });
  expect(after.hardState.commit).toBe(after.entries.at(-1)?.index);
  // No entry of the old log is lost or moved.
  expect(after.entries.slice(0, before.entries.length)).toEqual(before.entries);
  expect(state.clusterId).toBe("new");
  expect(state.joinSecret).toBe("new-secret");
  expect([...state.nodes.keys()]).toEqual([idOf(name)]);
  expect(state.jobs.get("web")).toMatchObject({ version: 1 });
}

describe("the survey of a survivor's data", () => {
  it("shows the end of the log, the commit index and the members that would be removed", () => {
    const log = new Log().threeVoters();
    log.term = 4;
    log.noop().command({ kind: "config-put", name: "app", data: "", ifVersion: null });
    const { survey } = surveyed({ ...log.image("b", 1) });
    expect(survey).toEqual({
      clusterId: "old",
      self: { id: idOf("b"), name: "b", role: "voter", tasks: 0 },
      others: [
        { id: idOf("a"), name: "a", role: "voter", tasks: 0 },
        { id: idOf("c"), name: "c", role: "voter", tasks: 0 },
      ],
      term: 4,
      lastIndex: 10,
      lastTerm: 4,
      commitIndex: 9,
      uncommitted: 1,
      lastDateMs: 1_000,
      snapshotIndex: 0,
      jobs: 1,
      configs: 1,
      tasks: 0,
      isSoleVoter: false,
    });
  });

  it("shows that nothing can be missing if the survivor was the only voter", () => {
    expect(surveyed(new Log().image("a")).survey.isSoleVoter).toBe(true);
    expect(
      surveyed(new Log().conf({ op: "add-learner", id: 2 }).image("b")).survey.isSoleVoter,
    ).toBe(false);
  });

  it.each<[string, DiskImage, string]>([
    ["a data folder without a node", EMPTY_DISK, "has no node yet"],
    [
      "a member without a log",
      { ...EMPTY_DISK, identity: new Log().image("b").identity },
      "no log",
    ],
    [
      "a log that ends in the highest term",
      new Log().inTerm(Number.MAX_SAFE_INTEGER).noop().image("a"),
      "no terms for later elections",
    ],
    [
      "a node that is neither voter nor standby at the end of its log",
      new Log().image("b"),
      "at the end of its log",
    ],
    [
      "a log that ends with the removal of its node",
      new Log()
        .threeVoters()
        .command({ kind: "node-remove", node: idOf("b"), force: true })
        .image("b"),
      "with this node removed",
    ],
    [
      "a raft id that the node had before it joined again",
      new Log()
        .threeVoters()
        .command({
          kind: "node-admit",
          joinSecret: "old-secret",
          node: idOf("b"),
          facts: nodeFacts("b"),
        })
        .image("b"),
      "with this node removed",
    ],
  ])("refuses %s", (_, image, message) => {
    const refused = surveyRecovery(image, new ClusterState());
    expect(refused).toMatchObject({ code: "not-initialized" });
    expect("message" in refused ? refused.message : "").toContain(message);
  });
});

describe("a recovered cluster", () => {
  it.each<[string, string, DiskImage]>([
    ["a voter of three", "b", new Log().threeVoters().image("b")],
    ["the only voter", "a", new Log().image("a")],
    ["a learner beside one voter", "b", new Log().conf({ op: "add-learner", id: 2 }).image("b")],
    [
      "a learner beside two voters",
      "c",
      new Log().conf({ op: "add-voter", id: 2 }).conf({ op: "add-learner", id: 3 }).image("c"),
    ],
    [
      "in the middle of a joint change that adds it",
      "b",
      new Log().conf({ op: "remove", id: 1 }, { op: "add-voter", id: 2 }).image("b"),
    ],
    [
      "in the middle of a joint change that removes it",
      "a",
      new Log().conf({ op: "remove", id: 1 }, { op: "add-voter", id: 2 }).image("a"),
    ],
    [
      "in the middle of a joint change that makes it a learner",
      "a",
      new Log().conf({ op: "add-learner", id: 1 }, { op: "add-voter", id: 2 }).image("a"),
    ],
    [
      "a voter that did not know that the last change was committed",
      "b",
      new Log().threeVoters().image("b", 2),
    ],
  ])("has one leader and no data loss if the survivor was %s", (_, name, image) => {
    const after = recovered(image);
    expect(after.raft.role).toBe("leader");
    expectAlone(after, name, image);
  });

  it("keeps entries of an old term that may not be committed", () => {
    const log = new Log().threeVoters();
    const put = { kind: "config-put", name: "late", data: "", ifVersion: null } as const;
    log.command(put);
    log.term = 7;
    const image = log.image("c", 1);
    const after = recovered(image);
    expectAlone(after, "c", image);
    expect(after.state.configs.has("late")).toBe(true);
    expect(after.raft.term).toBeGreaterThan(7);
  });

  it("continues from the term of its log if the survivor's own term is too high for an election", () => {
    const image = new Log().threeVoters().image("b");
    const term = Number.MAX_SAFE_INTEGER;
    const after = recovered({ ...image, hardState: { ...image.hardState, term } });
    expectAlone(after, "b", image);
    expect(after.raft).toMatchObject({ role: "leader", term: 3 });
  });

  it("continues from a snapshot and the rest of the log", () => {
    const whole = new Log().threeVoters();
    const meta = {
      index: 8,
      term: 1,
      membership: { voters: [1, 2, 3], outgoing: [], learners: [], learnersNext: [] },
    };
    const atSnapshot = (): ClusterState => {
      const state = new ClusterState();
      for (const entry of whole.entries.slice(0, 8)) {
        if (entry.kind === "normal") state.apply(entry.index, decodeEnvelope(entry.data));
      }
      return state;
    };
    for (const [base, tail] of [
      [8, 0],
      [5, 0],
      [8, 1],
      [5, 1],
    ] as const) {
      const log = new Log().threeVoters();
      if (tail > 0) log.command({ kind: "config-put", name: "x", data: "", ifVersion: null });
      const image: DiskImage = {
        ...log.image("b"),
        snapshot: meta,
        base: { index: base, term: 1 },
        entries: log.entries.slice(base),
      };
      const after = recovered(image, atSnapshot);
      expectAlone(after, "b", image);
      expect(after.state.configs.has("x")).toBe(tail > 0);
      expect(surveyed(image, atSnapshot()).survey).toMatchObject({
        snapshotIndex: 8,
        lastIndex: 8 + tail,
      });
    }
  });

  it("starts from the snapshot's membership, even if earlier changes are still in the log", () => {
    const log = new Log().threeVoters().conf({ op: "remove", id: 1 }, { op: "add-learner", id: 3 });
    const image: DiskImage = {
      ...log.image("b"),
      snapshot: {
        index: 9,
        term: 1,
        membership: { voters: [2], outgoing: [1, 2, 3], learners: [], learnersNext: [3] },
      },
      base: { index: 7, term: 1 },
      entries: log.entries.slice(7),
    };
    const atSnapshot = (): ClusterState => {
      const state = new ClusterState();
      for (const entry of log.entries) {
        if (entry.kind === "normal") state.apply(entry.index, decodeEnvelope(entry.data));
      }
      return state;
    };
    const after = recovered(image, atSnapshot);
    expect(after.raft.role).toBe("leader");
    expectAlone(after, "b", image);
  });

  it("continues the cluster clock", () => {
    const image = new Log().threeVoters().image("b");
    const found = surveyed(image);
    const last = recoveryWrite(found, NEW).entries.at(-1);
    expect(decodeEnvelope(last?.data ?? new Uint8Array()).timeMs).toBe(600);
  });
});
