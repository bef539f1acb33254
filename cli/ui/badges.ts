import { isAway } from "../../conditions/machines.ts";
import { Clock, jobOf } from "../../conditions/condition.ts";
import { isTrouble, verdictOf } from "../../conditions/tasks.ts";
import type { Condition } from "../../contract/conditions.ts";
import { commandsOf, type Orch } from "../output/command-line.ts";
import type { DeploymentEntry } from "../../contract/git.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { Badge, Finding, Tone } from "../../contract/page.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { JobSnapshotView } from "../../contract/data/snapshots.ts";
import { isOver, stateWord } from "../boundary.ts";
import { snapshotState } from "../volume-data.ts";

/* The word and the tone with which the page shows a condition, a task, a node or a job. */

const ORDER: readonly Tone[] = ["bad", "warn", "busy", "good", "idle"];

const TONES = { critical: "bad", warning: "warn", progress: "busy", info: "idle" } as const;

const DEPLOYMENT_TONES: Readonly<Record<DeploymentEntry["status"], Tone>> = {
  queued: "busy",
  building: "busy",
  deploying: "busy",
  deployed: "good",
  failed: "bad",
  superseded: "idle",
};

export function worstFirst(a: Tone, b: Tone): number {
  return ORDER.indexOf(a) - ORDER.indexOf(b);
}

export function findingOf(condition: Condition, orch: Orch): Finding {
  const { subject, severity, summary: title, cause: reason, since } = condition;
  const [job, words] = [jobOf(condition), condition.diagnosis?.arguments];
  const output = (words?.[0] === "logs" && words.at(-1)) || null;
  const commands = commandsOf(
    output === null ? condition : { ...condition, diagnosis: null },
    orch,
  );
  const about = { kind: job === null ? "node" : "job", name: job ?? subject.name } as const;
  return {
    tone: TONES[severity],
    title,
    reason,
    since,
    about: about.name ? about : null,
    commands,
    output,
  };
}

/** `isUnseen`: its node does not answer, so nobody knows whether the task still runs. */
export function taskBadge(task: TaskView, isUnseen: boolean, nowMs: number): Badge {
  const [word, verdict] = [stateWord(task), verdictOf(task, new Clock(nowMs))];
  if (isOver(task)) return { text: word, tone: verdict === "done" ? "idle" : "bad" };
  if (isUnseen) return { text: "unknown", tone: "warn" };
  const isSick = word === "running" && task.healthy === false;
  const text =
    verdict === "stopping" || verdict === "unhealthy" ? verdict : isSick ? "not healthy yet" : word;
  return {
    text: task.active ? `${text}, active` : text,
    tone: isTrouble(verdict) ? "warn" : verdict === "ready" ? "good" : "busy",
  };
}

export function snapshotBadge(snapshot: JobSnapshotView): Badge {
  const text = snapshotState(snapshot);
  return { text, tone: text === "worked" ? "good" : "warn" };
}

export function deploymentBadge({ status }: DeploymentEntry): Badge {
  return { text: status, tone: DEPLOYMENT_TONES[status] };
}

export function nodeBadge(node: NodeView): Badge {
  if (node.status === "down") return { text: "down", tone: "bad" };
  if (isAway(node)) return { text: "suspect", tone: "warn" };
  if (node.engineLostAt !== null) return { text: "no Docker", tone: "bad" };
  if (node.degradedSince) return { text: "degraded", tone: "warn" };
  if (node.diskPressure !== null) return { text: "disk pressure", tone: "warn" };
  if (node.status === null) return { text: "unknown", tone: "idle" };
  if (node.status === "draining" && node.tasks === 0) return { text: "drained", tone: "idle" };
  return { text: node.status, tone: node.status === "ready" ? "good" : "busy" };
}

/** `conditions` are those of the job, the worst first. */
export function jobBadge({ status }: JobView, conditions: readonly Condition[] = []): Badge {
  const has = (wanted: Condition["code"]): boolean =>
    conditions.some(({ code }) => code === wanted);
  const worst = conditions.find(({ severity }) => severity !== "info");
  const tone = worst ? TONES[worst.severity] : status === "running" ? "good" : "idle";
  if (has("update-paused")) return { text: "update paused", tone };
  return { text: has("updating") && status === "running" ? "updating" : status, tone };
}
