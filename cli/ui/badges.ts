import type { JobView } from "../../contract/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { Badge, Tone } from "../../contract/page.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isOver, stateWord } from "../boundary.ts";

/* The word and the tone with which the page shows a task, a node or a job. */

const ORDER: readonly Tone[] = ["bad", "warn", "busy", "good", "idle"];

/** What a worker reports until the first health check has passed. */
export const NOT_YET = "its health check has not passed yet";

export function worstFirst(a: Tone, b: Tone): number {
  return ORDER.indexOf(a) - ORDER.indexOf(b);
}

export function isTrouble(tone: Tone): boolean {
  return tone === "bad" || tone === "warn";
}

/** `isUnseen`: its node does not answer, so nobody knows whether the task still runs. */
export function taskBadge(task: TaskView, isUnseen: boolean): Badge {
  const text = stateWord(task);
  if (isOver(task)) return { text, tone: ["complete", "stopped"].includes(text) ? "idle" : "bad" };
  if (isUnseen || text === "unknown") return { text: "unknown", tone: "warn" };
  if (task.desired === "stopped") return { text: "stopping", tone: "busy" };
  if (text === "running" && task.message === NOT_YET && task.attempts <= 1)
    return { text: "not healthy yet", tone: "busy" };
  if (text === "running")
    return task.healthy === false ? { text: "unhealthy", tone: "warn" } : { text, tone: "good" };
  const { reason } = task;
  const isStuck =
    reason?.code === "waits-for" ? reason.trouble !== "" : text === "pending" && reason !== null;
  return { text, tone: isStuck || text === "restarting" ? "warn" : "busy" };
}

/** Without a manager, a node's status is only its last known one. Its observers know more. */
export function isAway({ status, suspectedBy }: NodeView): boolean {
  return status === "down" || status === "suspect" || suspectedBy.length > 0;
}

export function nodeBadge(node: NodeView): Badge {
  if (node.status === "down") return { text: "down", tone: "bad" };
  if (isAway(node)) return { text: "suspect", tone: "warn" };
  if (node.engineLostAt !== null) return { text: "no Docker", tone: "bad" };
  if (node.diskPressure !== null) return { text: "disk pressure", tone: "warn" };
  if (node.status === null) return { text: "unknown", tone: "idle" };
  return { text: node.status, tone: node.status === "ready" ? "good" : "busy" };
}

const JOB_TONES: Readonly<Record<JobView["status"], Tone>> = {
  pending: "busy",
  running: "good",
  degraded: "warn",
  complete: "idle",
  failed: "bad",
  stopped: "idle",
  removing: "busy",
};

export function jobBadge({ status, services }: JobView): Badge {
  const states = new Set(services.map(({ rollout }) => rollout?.state));
  if (states.has("paused")) return { text: "update paused", tone: "bad" };
  if (states.has("running") && status === "running") return { text: "updating", tone: "busy" };
  return { text: status, tone: JOB_TONES[status] };
}
