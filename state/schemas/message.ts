import { z } from "zod";
import { dataOrderSchema, dataReportSchema, watchSchema } from "./data/order.ts";
import { changeSchema } from "./data-of.ts";
import { assignmentSchema, taskReportSchema } from "./tasks/task.ts";
import { countSchema, nodeIdSchema, raftIdSchema, taskIdSchema } from "./ids.ts";
import {
  addressesSchema,
  figureSchema,
  nodeFactsSchema,
  uniqueNodeNameSchema,
  versionSchema,
} from "./nodes/node.ts";
import { overlayUpdateSchema } from "./overlay/overlay.ts";
import { keyOrdersSchema } from "./access/keys.ts";
import { requestSchema, responseSchema } from "./request.ts";
import { symptomsSchema } from "./nodes/degradation.ts";

/**
 * The schemas of everything that nodes send to each other as JSON. A peer that runs another
 * version, or malfunctions, must neither crash the receiver nor get an unreadable entry into the
 * log. Unknown fields are ignored, except in what a user submits.
 */

const text = z.string();
const count = countSchema;
/**
 * The id of a node that a message refers to. Any text is accepted, because the receiver looks for a
 * node with this id and may find none.
 */
const nodeRef = text.brand<"node">();

export const usageSchema = z.object({
  cpuMilli: figureSchema,
  memoryMib: figureSchema,
  diskMib: figureSchema,
  load1Milli: figureSchema,
  networkRxBytesPerS: figureSchema.nullable(),
  networkTxBytesPerS: figureSchema.nullable(),
});

export const digestSchema = z.object({
  usage: usageSchema,
  /** How many tasks on the node have not ended. */
  tasks: count,
  orchVersion: versionSchema,
  /** Rises with each digest of the node, so that an older one that arrives late is dropped. */
  count,
});

export const memberSchema = z.object({
  id: nodeIdSchema,
  raftId: raftIdSchema,
  // The name may be empty, because a node without a member list knows the voters but not their
  // names.
  name: z.union([z.literal(""), uniqueNodeNameSchema]),
  addresses: addressesSchema,
  /** Whether the node is a voter or a standby. */
  holdsLog: z.boolean(),
  votes: z.boolean(),
  /** Set if the node is confined to its own tasks. Absent for a full member. */
  isWorker: z.literal(true).optional(),
});

const memberDelta = z.object({
  whole: z.boolean(),
  upsert: z.array(memberSchema),
  gone: z.array(nodeRef),
});
/**
 * Set if the manager has left out members that are not urgent for the receiver. `hash`: that of the
 * manager's list. `edition`: where the others are; null if there is no newer one yet.
 */
const excerpt = z.object({
  hash: text,
  /** `digest` is the SHA-256 of the list's JSON. Unlike the hash, it cannot be forged. */
  edition: z.object({ hash: text, digest: text }).nullable(),
});

const outcome = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("answered"), response: responseSchema }),
  z.object({
    kind: z.literal("try-again"),
    /** The node that manages, as far as the sender knows. */
    manager: nodeRef.nullable(),
    /** Whether the write may have been done, although the sender has no answer. */
    mayHaveApplied: z.boolean(),
  }),
]);

const reports = z.array(taskReportSchema);
/** Absent while all is well. */
const symptoms = symptomsSchema.optional();
const session = count;
const diskPosition = z.object({ start: count, write: count });

export const messageSchema = z.discriminatedUnion("kind", [
  /** An observer checks whether the receiver is up. */
  z.object({
    kind: z.literal("probe"),
    n: count,
    /** Set if answers on this link come late, so that the receiver measures it too. */
    isInDoubt: z.literal(true).optional(),
  }),
  z.object({
    kind: z.literal("probe-reply"),
    n: count,
    /** Set if the sender's start or work may have delayed the answer, or traffic fills its link. */
    busyWith: z.enum(["start", "work", "traffic"]).optional(),
  }),
  /** An observer that doesn't hear its subject asks the receiver to probe it. */
  z.object({ kind: z.literal("probe-indirect"), n: count, subject: nodeRef }),
  z.object({ kind: z.literal("probe-indirect-reply"), n: count, there: z.boolean() }),
  /** The sender's process ends now and starts again at once. The message goes to log holders. */
  z.object({ kind: z.literal("restarting") }),
  /** Whether the sender, a log holder, fails to dial the receiver. */
  z.object({ kind: z.literal("undialable"), undialable: z.boolean() }),
  /** All current suspicions of the sender. The message goes to every log holder. */
  z.object({
    kind: z.literal("alerts"),
    alerts: z.array(z.object({ subject: nodeRef, how: z.enum(["reset", "silent"]), ageMs: count })),
    validMs: count,
  }),
  /** A worker asks the manager for a session, and gives it a higher number each time. */
  z.object({
    kind: z.literal("session-open"),
    session,
    raftId: raftIdSchema,
    facts: nodeFactsSchema,
    reports,
    /**
     * The hash of the member list that the worker has from earlier sessions, even with other
     * managers. If it is empty, the manager sends the whole list, and no excerpts.
     */
    members: text,
    symptoms,
  }),
  z.object({
    kind: z.literal("disk-at"),
    raftId: raftIdSchema,
    disk: diskPosition,
    /** The position that the receiver last reported for the sender's disk. */
    recalled: diskPosition.nullable(),
    /** Whether the sender already takes part in Raft, or only asks what the receiver has seen. */
    takesPart: z.boolean(),
  }),
  /** The last seen position of the receiver's disk. `start`: the start in which it asked. */
  z.object({ kind: z.literal("disk-seen"), start: count, seen: diskPosition.nullable() }),
  /**
   * The sender does not manage, or does not know the session. It names the manager as a whole
   * member, because a worker that was away for long may not know that node yet.
   */
  z.object({ kind: z.literal("session-refused"), session, manager: memberSchema.nullable() }),
  /**
   * The receiver must stop, because it is no longer a member or was admitted again under another
   * raft id. `left`: whether it left on request.
   */
  z.object({ kind: z.literal("session-removed"), session, left: z.boolean() }),
  /** `base`: the hash of an edition that the sender has. */
  z.object({ kind: z.literal("edition-request"), hash: text, base: text.nullable() }),
  /** The edition, or its difference from the base. Null: the sender does not have it. */
  z.object({ kind: z.literal("edition-reply"), hash: text, members: memberDelta.nullable() }),
  /** The hash of a log holder's state at a log index. The manager compares it with its own. */
  z.object({ kind: z.literal("state-mark"), index: count, hash: text }),
  /** The receiver's state at that index differs from that of the other nodes, so it must stop. */
  z.object({ kind: z.literal("state-differs"), index: count }),
  /** A worker applies the manager's updates in order. Only a full update may follow a gap. */
  z.object({
    kind: z.literal("session-update"),
    session,
    seq: count,
    full: z.boolean(),
    /** In a full update, all assignments. Otherwise their changes, or absent if there are none. */
    tasks: changeSchema(assignmentSchema, taskIdSchema).optional(),
    overlay: overlayUpdateSchema.optional(),
    /** All orders but watches. Absent if they are unchanged, or if a full update has none. */
    data: z.array(dataOrderSchema).optional(),
    /** The standing orders, by their ids. A full update replaces them all. */
    watches: changeSchema(watchSchema, text).optional(),
    /** Absent until the cluster replaces a key. */
    keys: keyOrdersSchema.optional(),
    /** Tells the node to reboot its machine, if this is still the id of its boot. */
    rebootOf: text.optional(),
    /** Set during a shutdown, once the manager has stopped moving this node's tasks. */
    isHandedOver: z.literal(true).optional(),
    /** The log index that the manager has applied. */
    index: count,
    /** A node without the log learns the cluster's level only from here. */
    featureLevel: count,
    /**
     * The changes of the member list; null if there are none. In a full update, they are relative
     * to the list with which the session was opened, and otherwise to the last changes.
     */
    members: memberDelta.extend({ excerpt: excerpt.optional() }).nullable(),
    /** Empty for a worker. Like the next two, it counts only in an update with `members`. */
    joinSecret: text,
    /** Only for a full member. */
    memberSecret: text.optional(),
    /** Only for a worker. */
    memberKey: text.optional(),
  }),
  z.object({
    kind: z.literal("session-beat"),
    session,
    usage: usageSchema.nullable(),
    /** The number of the last update that the worker has applied. */
    seq: count,
    /** The number of the last update whose overlay rows are in the kernel. */
    overlaySeq: count.optional(),
    /** The latest report of each order that the worker has. Absent if there are none. */
    data: z.array(dataReportSchema).optional(),
    /** The number of the worker's request for a lease; null if it needs none. */
    lease: count.nullable(),
    /** Set while a node that is about to restart waits for the restart lease. */
    isRestarting: z.literal(true).optional(),
    symptoms,
  }),
  /** Grants the request with this number. The lease lasts LEASE_MS from the time of the request. */
  z.object({
    kind: z.literal("session-lease"),
    session,
    lease: count,
    /** If present, the lease lasts RESTART_LEASE_MS, but only keeps these tasks running. */
    restartTasks: z.array(taskIdSchema).optional(),
  }),
  /** The log index that the manager has applied, the cluster clock, and its date. */
  z.object({
    kind: z.literal("session-beat-reply"),
    session,
    index: count,
    timeMs: count,
    dateOffsetMs: z.int(),
  }),
  z.object({ kind: z.literal("session-reports"), session, batch: count, reports }),
  /** The batch's changes, if any, are committed. */
  z.object({ kind: z.literal("session-reports-ack"), session, batch: count }),
  /** `since`: the log index that the sender knew when it first sent the user's request. */
  z.object({ kind: z.literal("forward"), id: count, request: requestSchema, since: count }),
  z.object({ kind: z.literal("forwarded"), id: count, outcome }),
]);
