import { setMaxListeners } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import { z } from "zod";
import {
  DAY_MINUTES,
  type Lack,
  MAX_STEP_MINUTES,
  type UsageHistoryView,
  type UsageQuery,
} from "../../../contract/usage.ts";
import { mapParallel } from "../../../io/parallel.ts";
import { keysOf } from "../../../lib/collections.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Member } from "../../core/message.ts";
import { FULL_MESH_NODES } from "../../core/timing.ts";
import { unknownNode } from "../../core/views/answer.ts";
import { membersPending } from "../../network/peers/gate.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { Merger } from "./merge.ts";
import { LOOK_MS, type UsageRecorder } from "./recorder.ts";
import { KINDS, MINUTE_MS, type Span, type UsageTable } from "./table.ts";

/** How long all nodes together have for their answers, and the extra time for each node. */
const ASK_MS = { all: 3_000, each: 20 } as const;
const PARALLEL_NODES = 24;
/** An answer has at most this many steps, in all its series together. */
const MAX_STEPS = 30_000;
/** This long after its beginning, every node has noticed a minute, and completed the one before. */
const SETTLED_MS = 2 * LOOK_MS;

const minute = z.int().min(0);
const askedSchema = z.object({
  kind: z.literal("usage"),
  of: z.enum(keysOf(KINDS)),
  /** Null for all. For services it is their job. */
  name: z.string().nullable(),
  span: z.object({
    from: minute,
    step: z.int().min(1).max(MAX_STEP_MINUTES),
    steps: z.int().min(1).max(DAY_MINUTES),
    last: minute,
  }),
  isLive: z.boolean(),
});
type Asked = z.infer<typeof askedSchema>;

const partSchema = z.object({
  series: z.array(
    z.object({ name: z.string(), steps: z.array(z.tuple([z.int(), z.int()], z.number())) }),
  ),
  counted: z.array(z.tuple([z.int(), z.int()])),
  isCut: z.boolean(),
});

type Answer = z.infer<typeof partSchema>;

/** Asks a node for its part of the history. */
export const USAGE = {
  schema: askedSchema,
  answer: partSchema,
} as const;

/** Collects the history from the nodes that hold it. Throws OrchError. */
export type UsageHistory = (query: UsageQuery, leftMs: number) => Promise<UsageHistoryView>;

/** What this node knows without a manager. */
export interface Surroundings {
  dateMs(): number;
  members(): readonly Pick<Member, "id" | "name" | "holdsLog">[];
  /** Whether `members` is only an excerpt of the list. */
  lacksMembers(): boolean;
  isConnected(node: Member["id"]): boolean;
}

export function usageHistory(
  peers: Pick<Peers, "question">,
  recorder: Pick<UsageRecorder, "table" | "prepare">,
  around: Surroundings,
): UsageHistory {
  const ask = peers.question(USAGE, async (asked) => {
    await recorder.prepare(asked.of, asked.isLive);
    return partOf(recorder.table, asked);
  });
  return async (query, leftMs) => {
    if (around.lacksMembers()) throw membersPending();
    const members = around.members();
    const { of, name, holders } = subjectOf(query, members);
    // To measure anew, each node must wait for its engine.
    const isLive = members.length <= FULL_MESH_NODES || of === "node" || of === "cluster";
    const last = Math.floor((around.dateMs() - SETTLED_MS) / MINUTE_MS) - (isLive ? 0 : 1);
    const span = spanOf(query, last);
    const merger = new Merger(of, span.steps, of === "service" ? null : name);
    const limitMs = Math.min(ASK_MS.all + holders.length * ASK_MS.each, Math.ceil(0.8 * leftMs));
    const signal = AbortSignal.timeout(limitMs);
    setMaxListeners(0, signal);
    const lacks: Lack[] = [];
    // Nodes that may hang come last, so that they hold up no others.
    const inOrder = holders.toSorted(
      (a, b) => Number(around.isConnected(b.id)) - Number(around.isConnected(a.id)),
    );
    await mapParallel(inOrder, PARALLEL_NODES, async (node) => {
      try {
        const part = await ask.one(node, { kind: "usage", of, name, span, isLive }, signal);
        merger.add(part);
        if (part.isCut) lacks.push({ node: node.name, reason: "limit" });
      } catch {
        lacks.push({ node: node.name, reason: "unreachable" });
      }
    });
    const names = new Map<string, string>(members.map((node) => [node.id, node.name]));
    return {
      from: new Date(span.from * MINUTE_MS).toISOString(),
      stepMs: span.step * MINUTE_MS,
      steps: span.steps,
      series: merger.series.map(({ name: key, figures }) => ({
        name: names.get(key) ?? key,
        figures,
      })),
      lacks: lacks.toSorted((a, b) => a.node.localeCompare(b.node)),
    };
  };
}

type Known = ReturnType<Surroundings["members"]>;

function subjectOf(
  { of = "cluster", name }: UsageQuery,
  members: Known,
): Pick<Asked, "of" | "name"> & { readonly holders: Known } {
  const needsName = of === "node" || of === "job";
  if (of !== "route" && needsName !== (name !== undefined)) {
    const message = `Query: of=${of} ${needsName ? "needs a" : "takes no"} name`;
    const hint = needsName ? `Add name=${of.toUpperCase()}.` : "Leave out the name.";
    throw new OrchError(fault("invalid", message, hint));
  }
  if (of === "cluster") return { of, name: "", holders: members.filter((each) => each.holdsLog) };
  if (of === "routes") return { of: "route", name: null, holders: members };
  if (name === undefined) return { of: "proxy", name: "", holders: members };
  if (of !== "node") return { of: of === "job" ? "service" : of, name, holders: members };
  const node = members.find((each) => each.id === name || each.name === name);
  const names = members.map((each) => each.name);
  if (node === undefined) throw new OrchError(unknownNode(names, name).fault);
  return { of, name: node.id, holders: members.filter((each) => each === node || each.holdsLog) };
}

/** Several steps begin at round times, so that a plot keeps its shape while it moves. */
function spanOf({ minutes = 60, step = 1 }: UsageQuery, last: number): Span {
  const steps = Math.ceil(minutes / step);
  const end = steps === 1 ? last + 1 : Math.ceil((last + 1) / step) * step;
  return { from: Math.max(0, end - steps * step), step, steps, last: Math.max(0, last) };
}

async function partOf(table: UsageTable, { of, name, span }: Asked): Promise<Answer> {
  const names = table
    .names(of, span)
    .filter((each) => name === null || name === (of === "service" ? each.split(".")[0] : each));
  const sent = names.toSorted().slice(0, Math.floor(MAX_STEPS / span.steps));
  const series: Answer["series"] = [];
  for (const each of sent) {
    series.push({ name: each, steps: table.steps(of, each, span) });
    // A day of many series would hold up Raft.
    await nextTurn();
  }
  const proxy = of === "route" ? table.steps("proxy", "", span) : [];
  return {
    series: series.filter(({ steps }) => steps.length > 0),
    counted: proxy.map(([index, mask]) => [index, mask]),
    isCut: sent.length < names.length || table.isFull(of, span),
  };
}
