import type { Effect } from "../../node/core/effect.ts";
import type { NodeId } from "../../state/ids.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import { ORDER } from "./workload.ts";

/**
 * How long an unhealthy container may run on a node that works. If the engine does not answer a
 * stop, the worker tries again after half a minute at most.
 */
const UNHEALTHY_MS = 45_000;
/**
 * How often a container may start within STORM_MS. Each restart takes at least half a second,
 * except the first after the node itself restarts.
 */
const STORM_STARTS = 15;
const STORM_MS = 5_000;
/** How often the health of all containers is looked at. */
const LOOK_MS = 500;

/** Checks how workers handle containers with health checks and dependencies. */
export class HealthWatch {
  /** For each run of a container, the time since which it has been unhealthy on a working node. */
  readonly #unhealthy: Map<string, number> = new Map();
  /** The times of the last starts of each container. */
  readonly #starts: Map<string, readonly number[]> = new Map();
  /** The tasks that a manager has released. It may crash before another node has applied that. */
  readonly #released: Set<string> = new Set();

  /** When the health of all containers is looked at again. */
  #nextLookMs = 0;

  /** Call this after each turn of a node. */
  handled(
    host: SimHost,
    effects: readonly Effect[],
    hosts: ReadonlyMap<NodeId, SimHost>,
    nowMs: number,
  ): void {
    if (nowMs >= this.#nextLookMs) {
      this.#nextLookMs = nowMs + LOOK_MS;
      this.#look(hosts, nowMs);
    }
    const tasks = host.node?.isManager === true ? host.node.replica.state.tasksOfJob(ORDER) : [];
    for (const { id, released } of tasks) if (released !== null) this.#released.add(id);
    for (const effect of effects) {
      if (effect.kind !== "engine" || effect.step.kind !== "start") continue;
      const container = host.machine.containers.get(effect.step.task);
      if (container?.spec.job !== ORDER) continue;
      const { task, service } = container.spec;
      const isKnown = this.#released.has(task) || this.#starts.has(task);
      if (service === "web" && !isKnown) checkReleased(hosts, task);
      this.#countStart(task, nowMs);
    }
  }

  #countStart(task: string, nowMs: number): void {
    const recent = (this.#starts.get(task) ?? []).filter((atMs) => nowMs - atMs < STORM_MS);
    this.#starts.set(task, [...recent, nowMs]);
    if (recent.length < STORM_STARTS) return;
    const text = `${task} started ${recent.length + 1} times within ${STORM_MS} ms`;
    throw new Violation("restart storm", text);
  }

  #look(hosts: ReadonlyMap<NodeId, SimHost>, nowMs: number): void {
    const seen = new Set<string>();
    for (const host of hosts.values()) {
      if (!host.isUp || !host.hasEngine) continue;
      const assigned = new Set(host.node?.worker.assignments.map(({ task }) => task));
      for (const { spec, status, run } of host.machine.containers.values()) {
        if (spec.job !== ORDER || status.health !== "unhealthy" || !assigned.has(spec.task))
          continue;
        const key = `${spec.task} in run ${run} on ${host.id}, life ${host.life}`;
        seen.add(key);
        const sinceMs = this.#unhealthy.get(key) ?? nowMs;
        this.#unhealthy.set(key, sinceMs);
        if (nowMs - sinceMs <= UNHEALTHY_MS) continue;
        throw new Violation("unhealthy restarts", `${key} is unhealthy and was not restarted`);
      }
    }
    for (const key of this.#unhealthy.keys()) if (!seen.has(key)) this.#unhealthy.delete(key);
  }
}

/** Some nodes may lag behind, so it is enough if the task is released in any node's state. */
function checkReleased(hosts: ReadonlyMap<NodeId, SimHost>, task: string): void {
  const known = [...hosts.values()].flatMap(({ node }) =>
    [...(node?.replica.state.tasksOfJob(ORDER) ?? [])].filter(({ id }) => id === task),
  );
  if (known.length === 0 || known.some(({ released }) => released !== null)) return;
  throw new Violation("start order", `${task} starts, but was not released`);
}
