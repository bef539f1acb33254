import type { Condition } from "../contract/conditions.ts";
import { isoTime } from "../lib/time.ts";
import { counted, sentences } from "../lib/words.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { NodeId } from "../state/ids.ts";
import { hasData } from "../state/jobs/first-start.ts";
import {
  calmTimeMs,
  type Degradation,
  describeEvidence,
  type Evidence,
  isDegraded,
  isReadOnly,
} from "../state/nodes/degradation.ts";
import type { NodeRecord } from "../state/nodes/node-record.ts";
import { isLive } from "../state/tasks/task.ts";
import { about, advice, DOCTOR, type Draft } from "./condition.ts";

/** What the manager knows of slowness for which no single node is to blame. */
export type Unblamed = Readonly<
  Record<"overloaded" | "badLinks", ReadonlyMap<NodeId, readonly Evidence[]>>
>;

const CLAUSES_SHOWN = 4;

const RESTRAINTS: Readonly<Record<NonNullable<Degradation["restraint"]>, string>> = {
  setting: "This is only reported, until you run `orch cluster degraded treat`",
  "no-majority": "This is only reported, because too few healthy nodes could take over",
  worker: "This is only reported, because no full member has seen it",
};

/** `isCalm`: the manager has seen no symptom of it lately. */
export function degradedConditions(
  state: ClusterState,
  node: NodeRecord,
  isCalm: boolean,
): readonly Condition[] {
  const { id, name, degradation, liveness } = node;
  if (degradation === undefined || !isDegraded(node)) return [];
  const { evidence, restraint, phase, sinceMs } = degradation;
  const tasks = state.tasksOfNode(id).filter(isLive);
  // Its user has dealt with it, and `node-closed` says the rest.
  if (node.availability === "draining" && tasks.length === 0) return [];
  const withData = tasks.filter(hasData).length;
  const calm = counted(calmTimeMs(degradation) / 60_000, "minute");
  const cause = sentences(
    `The cluster has seen that ${describeEvidence(name, evidence, state.nodes).join("; ")}`,
    isCalm ? "That has ended" : "",
    restraint ? RESTRAINTS[restraint] : "Other nodes take its visitors and its new tasks",
    phase === "evacuated" ? "Its tasks without data move away" : "",
    withData > 0 ? `It keeps ${counted(withData, "task")} with data` : "",
    `It returns when it has been well for ${calm}, or with \`orch node undrain ${name}\``,
  );
  const drain =
    withData > 0
      ? advice("Move its tasks and their data away", "node", "drain", name, "--with-data")
      : advice("Move its tasks away now", "node", "drain", name);
  return about("node", name, [
    {
      code: "node-degraded",
      severity: isReadOnly(evidence) ? "critical" : "warning",
      summary: `Node ${name} is degraded`,
      cause,
      since: isoTime(sinceMs + state.dateOffsetMs),
      remedy:
        liveness === "ready" && state.nodes.size > 1 && tasks.length > 0 && !isCalm ? drain : null,
      diagnosis: DOCTOR,
    },
  ]);
}

export function unblamedConditions(
  { nodes }: ClusterState,
  { overloaded, badLinks }: Unblamed,
): readonly Condition[] {
  const draft = (found: Unblamed["badLinks"], rest: Omit<Draft, "severity">): readonly Draft[] => {
    const clauses = [...found].flatMap(([id, evidence]) =>
      describeEvidence(nodes.get(id)?.name ?? id, evidence, nodes),
    );
    const cause = sentences(...clauses.slice(0, CLAUSES_SHOWN).map(capitalized), rest.cause);
    return clauses.length === 0 ? [] : [{ ...rest, severity: "warning", cause }];
  };
  return about("cluster", "", [
    ...draft(overloaded, {
      code: "cluster-overloaded",
      summary: nodes.size === 1 ? "The node is overloaded" : "Most nodes are overloaded",
      cause: "Moving tasks would not help. Lower the load, or add machines",
      diagnosis: advice("See what uses the machines", "stats"),
    }),
    ...draft(badLinks, {
      code: "link-degraded",
      summary: "The network between some nodes works badly",
      cause: "No single node is to blame, so orch changes nothing",
      diagnosis: DOCTOR,
    }),
  ]);
}

/** All replicas of a service run on `node`, although a rebalance would move one. */
export function togetherCondition(
  job: string,
  service: string,
  node: string,
): readonly Condition[] {
  return about("service", `${job}.${service}`, [
    {
      code: "replicas-together",
      severity: "info",
      summary: `All replicas of ${job}.${service} run on ${node}`,
      cause: `The service stops for a moment if ${node} fails, although other nodes have room`,
      remedy: advice("Spread them", "rebalance", job),
    },
  ]);
}

function capitalized(clause: string): string {
  return clause.charAt(0).toUpperCase() + clause.slice(1);
}
