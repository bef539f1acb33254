import type { RaftId } from "../../consensus/message.ts";
import type { DiskPosition } from "../../consensus/wire.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import type { NodeId } from "../../state/ids.ts";
import type { MemberList } from "./membership/member-list.ts";
import type { NodeMessage } from "./message.ts";
import type { DiskImage, DiskStart } from "./ports/disk.ts";
import type { Replica } from "./replica.ts";
import type { Shutdown } from "./shutdown.ts";
import {
  DISK_ASK_TICKS,
  DISK_REPEAT_TICKS,
  DISK_TELL_TICKS,
  ELECTION_TICKS,
  STARTS_KEPT,
} from "./timing.ts";

type DiskMessage = Extract<NodeMessage, { kind: "disk-at" | "disk-seen" }>;

const REJOIN =
  "Run `orch node rejoin` to make this machine a fresh member, which gets its data from the others.";

export interface DiskGuardContext {
  /** The random id of this start of the node. */
  readonly start: number;
  readonly replica: Replica;
  readonly memberList: MemberList;
  readonly shutdown: Shutdown;
  readonly send: (to: NodeId, message: NodeMessage) => void;
}

export function isDiskMessage(message: NodeMessage): message is DiskMessage {
  return message.kind === "disk-at" || message.kind === "disk-seen";
}

/**
 * Recognises a disk that went back to an older content, because its folder was restored from a copy
 * or it lost writes that it had confirmed. Such a node has forgotten votes and entries that others
 * count on. Only the others can notice that, so all log holders remember how far the disks of the
 * others were.
 *
 * A node takes part in Raft only after the others have told it what they remember of its disk. If
 * its own disk does not remember that, the node ends. Decision 0016 has the reasons, and the cases
 * that nobody can notice.
 */
export class DiskGuard {
  readonly #context: DiskGuardContext;
  /** The starts that this disk remembers, oldest first. The last one is this start. */
  readonly #starts: readonly DiskStart[];
  /**
   * The log holders that this node knew before it applied its log. The disk may not know yet that
   * the last change of the log holders was committed.
   */
  readonly #knownHolders: readonly NodeId[];
  /** Each node's answer since this start: the last position of this disk that it has seen. */
  readonly #answers: Map<NodeId, DiskPosition | null> = new Map();
  /** When each node was last asked, in ticks. */
  readonly #askedAt: Map<NodeId, number> = new Map();
  #ticks = 0;
  #takesPart = false;
  #isOver = false;

  constructor(context: DiskGuardContext, { starts, tally }: DiskImage) {
    this.#context = context;
    this.#knownHolders = context.memberList.others("holders");
    const start = { id: context.start, firstWrite: tally.write + 1 };
    this.#starts = [...starts, start].slice(-STARTS_KEPT);
    context.replica.remember({ starts: this.#starts });
  }

  tick(): void {
    this.#ticks += 1;
    this.#decide();
    if (!this.#context.replica.holdsLog) return;
    for (const id of this.#others()) this.#askAfter(id, this.#pauseTicks(id));
  }

  #pauseTicks(holder: NodeId): number {
    const seen = this.#answers.get(holder);
    if (seen === undefined) return DISK_ASK_TICKS;
    return isSame(seen, this.position) ? DISK_REPEAT_TICKS : DISK_TELL_TICKS;
  }

  /**
   * The other log holders. Until this node takes part in Raft, earlier log holders are included.
   */
  #others(): readonly NodeId[] {
    const holders = this.#context.memberList.others("holders");
    return this.#takesPart ? holders : [...new Set([...holders, ...this.#knownHolders])];
  }

  /** Asks a log holder at once when it is connected. */
  peerUp(peer: NodeId): void {
    if (this.#context.replica.holdsLog && this.#others().includes(peer)) this.#ask(peer);
  }

  /**
   * Whether this node may exchange Raft messages with `to`. Asks `to` which position of this disk
   * it last saw, unless it has answered already.
   */
  mayTalk(to: NodeId): boolean {
    if (!this.#answers.has(to)) this.#askAfter(to, DISK_ASK_TICKS);
    return this.#takesPart && this.#answers.has(to);
  }

  /**
   * Whether the sender of a Raft message has shown that its disk still has every write that this
   * node knows of. If not, sends it the last disk position seen here.
   */
  accepts(from: NodeId, raftId: RaftId, disk: DiskPosition): boolean {
    const { replica, send } = this.#context;
    if (replica.hasLost(raftId)) return false;
    const seen = replica.seenDisk(raftId);
    if (seen?.start !== disk.start || disk.write < seen.write) {
      send(from, { kind: "disk-seen", start: disk.start, seen });
      return false;
    }
    if (disk.write > seen.write) replica.seeDisk(raftId, disk);
    return true;
  }

  /** This node's disk position. Every Raft message contains it. */
  get position(): DiskPosition {
    return { start: this.#context.start, write: this.#context.replica.durableWrite };
  }

  message(from: NodeId, message: DiskMessage): void {
    if (message.kind === "disk-at") this.#answer(from, message);
    else this.#compare(from, message);
  }

  /**
   * Ends this node, because an older process runs with its key. Only log holders are believed, so
   * that no other member can end nodes.
   */
  isCopy(by: NodeId, address: string): void {
    const { memberList, shutdown } = this.#context;
    if (!memberList.isIn("holders", by)) return;
    this.#takesPart = false;
    this.#isOver = true;
    shutdown.finish({ kind: "stop", fault: copyFault(address) });
  }

  /**
   * Replies with the last position of the sender's disk that this node has seen. Accepts the
   * sender's new start if the sender takes part in Raft and its disk remembers that position.
   */
  #answer(from: NodeId, m: Extract<DiskMessage, { kind: "disk-at" }>): void {
    const { replica, memberList, send } = this.#context;
    if (!memberList.maySpeakAs(from, m.raftId) || replica.hasLost(m.raftId)) return;
    const seen = replica.seenDisk(m.raftId);
    const isSameStart = seen?.start === m.disk.start;
    const remembersAll = isSameStart ? m.disk.write >= seen.write : isSame(seen, m.recalled);
    if (m.takesPart && remembersAll) replica.seeDisk(m.raftId, m.disk);
    send(from, { kind: "disk-seen", start: m.disk.start, seen: replica.seenDisk(m.raftId) });
  }

  /** Checks this disk's own history against the position that another node last saw. */
  #compare(from: NodeId, { start, seen }: Extract<DiskMessage, { kind: "disk-seen" }>): void {
    if (start !== this.#context.start || !this.#askedAt.has(from) || this.#isOver) return;
    if (seen !== null && !this.#remembers(seen)) {
      this.#isOver = true;
      this.#takesPart = false;
      const { memberList, replica, shutdown } = this.#context;
      const name = memberList.find(from)?.name ?? "";
      const by = name === "" ? from : name;
      shutdown.finish({ kind: "stop", fault: forgottenFault(by, seen, replica.durableWrite) });
      return;
    }
    this.#answers.set(from, seen);
    this.#decide();
    if (this.#takesPart && seen?.start !== start) this.#ask(from);
  }

  #remembers({ start, write }: DiskPosition): boolean {
    const at = this.#starts.findIndex(({ id }) => id === start);
    // The disk keeps only the last starts. What happened before them can't be checked any more.
    if (at === -1) return write < (this.#starts[0]?.firstWrite ?? 0);
    const next = this.#starts[at + 1];
    return write <= (next === undefined ? this.#context.replica.durableWrite : next.firstWrite - 1);
  }

  /**
   * Lets this node take part in Raft when all other log holders have answered. Some of them may be
   * down for ever, so the node waits for at most an election timeout. After a restart of all nodes,
   * nobody campaigns earlier anyway.
   */
  #decide(): void {
    const { replica } = this.#context;
    const isStartDurable = replica.durableWrite >= (this.#starts.at(-1)?.firstWrite ?? 0);
    if (this.#takesPart || this.#isOver || !isStartDurable) return;
    const hasAllAnswers = replica.holdsLog && this.#others().every((id) => this.#answers.has(id));
    this.#takesPart = hasAllAnswers || this.#ticks >= ELECTION_TICKS;
    if (!this.#takesPart) return;
    for (const id of this.#answers.keys()) this.#ask(id);
  }

  #askAfter(to: NodeId, ticks: number): void {
    if (this.#ticks - (this.#askedAt.get(to) ?? -ticks) >= ticks) this.#ask(to);
  }

  #ask(to: NodeId): void {
    const { replica, send } = this.#context;
    this.#askedAt.set(to, this.#ticks);
    send(to, {
      kind: "disk-at",
      raftId: replica.raftId,
      disk: this.position,
      recalled: this.#answers.get(to) ?? null,
      takesPart: this.#takesPart,
    });
  }
}

function isSame(a: DiskPosition | null, b: DiskPosition | null): boolean {
  return a?.start === b?.start && a?.write === b?.write;
}

/** The fault of a node whose disk has forgotten what it has promised to others. */
function forgottenFault(by: string, seen: DiskPosition, last: number): Fault {
  return fault(
    "data-damaged",
    `This node's data folder is an old copy: node ${by} has seen later writes of this node, which the folder lacks`,
    REJOIN,
    { reason: "old-copy", by, seenWrite: seen.write, lastWrite: last },
  );
}

function copyFault(address: string): Fault {
  const host = address.split("/")[2] ?? "";
  return fault(
    "data-damaged",
    `This node's data folder is a copy: the same node has been running for longer at ${host === "" ? "another address" : host}`,
    REJOIN,
    { reason: "copy", address },
  );
}
