import { ERRORS } from "../../lib/errors.ts";
import type { UserCommand } from "../../node/core/request.ts";
import { awaitedProbes } from "../../scheduler/rollout/awaited-probes.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { isFailure, type Probed } from "../../state/ingress/answers.ts";
import type { Task } from "../../state/tasks/task.ts";
import { servingRoutes } from "../fixtures/ingress.ts";
import { managerBut, waitFor } from "./partition-drills.ts";
import type { SimWorld } from "./world.ts";

const WAIT_MS = 180_000;
const SURVEY_MS = 500;

/** Stands for the ingress: it surveys as a manager does, and its probes get `statusOf`. */
export class Site {
  statusOf: (task: Task, state: ClusterState) => number = () => 200;
  surveys = 0;
  readonly #world: SimWorld;
  #surveyMs = 0;
  #manager = "";
  #probes: ReadonlyMap<string, Probed & { readonly sinceMs: number }> = new Map();

  constructor(world: SimWorld) {
    this.#world = world;
  }

  /** Repeats the command until it is answered. Returns an index before its entry, if it is done. */
  write(key: string, command: UserCommand): number | null {
    const request = { kind: "write", key, command } as const;
    let [index, sentAt] = [Infinity, -1];
    let isDone: boolean | undefined;
    this.until((state) => {
      index = Math.min(index, state.lastIndex);
      if (sentAt !== this.surveys)
        managerBut(this.#world, null)?.request(request, WAIT_MS, (answer) => {
          if (answer.kind === "ok" || !ERRORS[answer.fault.code].retryable)
            isDone ??= answer.kind === "ok";
        });
      sentAt = this.surveys;
      return isDone !== undefined;
    });
    return isDone === true ? index : null;
  }

  until(holds: (state: ClusterState) => boolean): boolean {
    return waitFor(this.#world, null, WAIT_MS, (state) => {
      this.#survey(state);
      return holds(state);
    });
  }

  #survey(state: ClusterState): void {
    const [manager, { nowMs }] = [managerBut(this.#world, null), this.#world.queue];
    if (manager === undefined || nowMs < this.#surveyMs) return;
    [this.#surveyMs, this.surveys] = [nowMs + SURVEY_MS, this.surveys + 1];
    const before = this.#manager === manager.id ? this.#probes : new Map<string, never>();
    const failsProbe = (id: string): boolean => isFailure(before.get(id)?.status ?? 200);
    const awaited = awaitedProbes(state, { failsProbe, failsVisitors: () => false });
    const probes = Array.from(awaited, ({ id, task, isExcused }) => {
      const [status, last] = [this.statusOf(task, state), before.get(id)];
      const sinceMs = last?.status === status && !isExcused ? last.sinceMs : nowMs;
      const forMs = nowMs - sinceMs;
      return [id, { status, sinceMs, forMs, brokenMs: forMs, isPending: false }] as const;
    });
    [this.#manager, this.#probes] = [manager.id, new Map(probes)];
    const [index, routes] = [state.lastIndex, servingRoutes(state)];
    const report = { index, proxies: [], routes, probes: this.#probes };
    manager.deliver({ kind: "ingress-surveyed", report });
  }
}
