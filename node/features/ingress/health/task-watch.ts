import {
  afterLook,
  afterProbe,
  type Finding,
  LATE,
  needsProbe,
  outOf,
  type PoolHealth,
  siblingOf,
  sicknessOf,
} from "../../../core/ingress/task-health.ts";
import { within } from "../../../../io/waits.ts";
import {
  isChecked,
  isFailure,
  NO_ANSWER,
  type SickTask,
} from "../../../../state/ingress/answers.ts";
import type { Route } from "../../../../state/ingress/routes.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import type { Pool } from "../haproxy/maps.ts";
import type { Growth } from "./growth.ts";

/** So many tasks are examined at once. An outage of many services makes the others wait. */
const AT_ONCE = 16;

interface Parts {
  /** Returns the status of a probe. It must not throw. */
  readonly probe: (task: EndpointRow, route: Route, limitMs: number) => Promise<number>;
  /** Called when other tasks are to be out. */
  readonly onChange: () => void;
}

/** Follows the health of the tasks on one proxy, and probes those that are under suspicion. */
export class TaskWatch {
  readonly #parts: Parts;
  #pools: ReadonlyMap<string, Pool> = new Map();
  #health: Map<string, PoolHealth> = new Map();
  readonly #examined: Set<string> = new Set();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  outOf(pool: string, servers: readonly string[]): readonly string[] {
    return outOf(this.#health.get(pool) ?? new Map(), servers);
  }

  report(): readonly SickTask[] {
    return [...this.#pools].flatMap(([pool, { tasks }]) => {
      const health = this.#health.get(pool) ?? new Map();
      const out = outOf(health, [...health.keys()]);
      return [...health].flatMap(([name, each]) => {
        const [row, sickness] = [tasks.get(name), sicknessOf(each, performance.now())];
        if (row === undefined || sickness === null) return [];
        return { task: row.task, slot: row.slot, ...sickness, isOut: out.includes(name) };
      });
    });
  }

  take(pools: ReadonlyMap<string, Pool>, growthOf: (pool: string, server: string) => Growth): void {
    this.#pools = pools;
    for (const pool of this.#health.keys())
      if (pools.get(pool)?.routes.some(isChecked) !== true) this.#put(pool, null);
    for (const [pool, { routes, tasks }] of pools) {
      if (!routes.some(isChecked)) continue;
      // A task on trial has its own judge.
      const names = [...tasks].flatMap(([name, { state }]) => (state === "serving" ? name : []));
      const looks = new Map(names.map((name) => [name, growthOf(pool, name)]));
      // The errors of a route that is not checked say nothing about its task.
      const isChosen = routes.some((route) => route.isSticky === true || route.isChecked === false);
      const before = this.#health.get(pool) ?? new Map();
      this.#put(pool, afterLook(before, looks, isChosen, performance.now()));
      for (const name of names) void this.#examine(pool, name);
    }
  }

  #put(pool: string, health: PoolHealth | null): void {
    const names = [...(this.#pools.get(pool)?.tasks.keys() ?? [])];
    const before = this.outOf(pool, names).join();
    if (health === null) this.#health.delete(pool);
    else this.#health.set(pool, health);
    if (this.outOf(pool, names).join() !== before) this.#parts.onChange();
  }

  async #examine(pool: string, name: string): Promise<void> {
    const key = `${pool} ${name}`;
    const own = this.#health.get(pool)?.get(name);
    if (own === undefined || !needsProbe(own, performance.now())) return;
    if (this.#examined.size >= AT_ONCE || this.#examined.has(key)) return;
    this.#examined.add(key);
    const finding = await this.#find(pool, name);
    this.#examined.delete(key);
    const health = this.#health.get(pool);
    const now = health?.get(name);
    if (finding === null || now === undefined) return;
    this.#put(pool, new Map(health).set(name, afterProbe(now, finding, performance.now())));
    await this.#examine(pool, name);
  }

  /** A sibling is probed only if the task does not answer well and soon. */
  async #find(pool: string, name: string): Promise<Finding | null> {
    const { routes, tasks } = this.#pools.get(pool) ?? {};
    const [route, row] = [routes?.find(isChecked), tasks?.get(name)];
    if (route === undefined || row === undefined) return null;
    const startMs = performance.now();
    const found = (status: number, siblings: Finding["siblings"]): Finding => ({
      status,
      siblings,
      tookMs: performance.now() - startMs,
    });
    const own = this.#parts.probe(row, route, LATE.mostMs);
    const early = await within(own, LATE.leastMs);
    if (early !== null && !isFailure(early)) return found(early, "none");
    const sibling = tasks?.get(siblingOf(this.#health.get(pool) ?? new Map(), name) ?? "");
    if (sibling === undefined) return found(await own, "none");
    const askedMs = performance.now();
    if (isFailure(await this.#parts.probe(sibling, route, LATE.mostMs)))
      return found(await own, "fail");
    const leftMs = startMs + LATE.factor * (performance.now() - askedMs) - performance.now();
    return found((await within(own, Math.max(0, leftMs))) ?? NO_ANSWER, "work");
  }
}
