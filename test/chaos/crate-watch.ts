import { setTimeout as delay } from "node:timers/promises";
import {
  ELECTION_TICKS,
  REPORTS_RETRY_MS,
  SESSION_ALONE_MS,
  SESSION_GRACE_MS,
  TICK_MS,
} from "../../node/core/timing.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { ANSWER_MS, ASK_MS } from "../../runtime/docker/presence.ts";
import { ENGINE_PATIENCE_MS } from "../../scheduler/schedule.ts";
import { taskProcesses } from "../fixtures/orch-process.ts";
import { CRATE_JOB } from "./crates.ts";
import type { Diary } from "./diary.ts";
import type { Ground } from "./ground.ts";
import { Patience } from "./patience.ts";
import { IMAGE_AWAY_MS } from "./plan.ts";

const EVERY_MS = 1_000;
/** How long a node may take to answer. */
const ASKED_MS = 3_000;
/** How long it may take on a busy machine to create and start a container. */
const WORK_MS = 15_000;
/** How long it takes at most to notice that an engine hangs. */
const ENGINE_SEEN_MS = ASK_MS + ANSWER_MS;
/** How long a slot may be down after the last fault began or ended. */
export const SLOT_PATIENCE_MS: number =
  2 * ELECTION_TICKS * TICK_MS +
  SESSION_GRACE_MS +
  SESSION_ALONE_MS +
  ENGINE_SEEN_MS +
  ENGINE_PATIENCE_MS +
  // The retry delay keeps growing for as long as a node lacks the image.
  IMAGE_AWAY_MS.most +
  WORK_MS;
/** How long a container that has ended may be shown as running. */
const SHOWN_PATIENCE_MS = ENGINE_SEEN_MS + REPORTS_RETRY_MS + 5_000;

/**
 * Checks every second which containers really run. It looks at their processes, so it works even if
 * an engine hangs or was killed.
 */
export class CrateWatch {
  readonly #ground: Ground;
  readonly #diary: Diary;
  readonly #down: Patience = new Patience(SLOT_PATIENCE_MS / EVERY_MS);
  readonly #shown: Patience = new Patience(SHOWN_PATIENCE_MS / EVERY_MS);
  readonly #ending: AbortController = new AbortController();
  #changedMs = 0;
  #asked = 0;
  #work: Promise<unknown> = Promise.resolve();
  readonly problems: string[] = [];
  readonly #counts = { looks: 0, down: 0, shown: 0 };

  constructor(ground: Ground, diary: Diary) {
    this.#ground = ground;
    this.#diary = diary;
  }

  start(): void {
    this.#work = this.#lookOften();
  }

  async end(): Promise<void> {
    this.#ending.abort();
    await this.#work;
  }

  /** Summarizes the results of the checks so far, for the report. */
  get summary(): string {
    const { looks, down, shown } = this.#counts;
    return `${looks} looks found ${down} times a slot down, for at most ${this.#down.longest} looks while it had to run, and ${shown} times a task wrongly shown as running, for at most ${this.#shown.longest} looks`;
  }

  async #lookOften(): Promise<void> {
    while (!this.#ending.signal.aborted) {
      const waitMs = delay(EVERY_MS, undefined, { signal: this.#ending.signal });
      await Promise.all([this.#look(), waitMs.catch(() => undefined)]);
    }
  }

  async #look(): Promise<void> {
    this.#diary.look();
    const [tasks, nodes] = await Promise.all([
      this.#ask<TaskView>("/v1/tasks"),
      this.#ask<NodeView>("/v1/nodes"),
    ]);
    // Without a manager, nobody can say which task should run where.
    if (tasks === null || nodes === null) return;
    const running = taskProcesses(this.#ground.cluster.ids);
    this.#counts.looks += 1;
    this.#judgeSlots(new Set(running.map(({ slot }) => slot)), nodes, tasks);
    this.#judgeShown(new Set(running.map(({ task }) => task)), tasks);
  }

  /** Slots may be down for some time after each fault, and while no healthy node can run them. */
  #judgeSlots(
    running: ReadonlySet<string>,
    nodes: readonly NodeView[],
    tasks: readonly TaskView[],
  ): void {
    const slots = Array.from({ length: CRATE_JOB.replicas }, (_, n) => `crate.web.${n + 1}`);
    const down = slots.filter((slot) => !running.has(slot));
    this.#counts.down += down.length;
    const { changedMs } = this.#ground;
    const isCalm = changedMs === this.#changedMs;
    this.#changedMs = changedMs;
    const isHeldBack = tasks.some(({ reason }) => reason?.code === "mass-failure-hold");
    const canRun = isCalm && !isHeldBack && nodes.some((node) => this.#isHealthy(node));
    for (const slot of this.#down.look(canRun ? down : [])) {
      const said = tasks.filter((task) => task.slot === slot).map(lineOf);
      this.problems.push(
        `${slot} has been down for ${SLOT_PATIENCE_MS / 1_000} s without a new fault, although a healthy node could run it: ${said.join("; ")}`,
      );
    }
  }

  /** Whether no fault is using the node and its engine, and the cluster may place tasks on it. */
  #isHealthy({ id, status }: NodeView): boolean {
    const { cluster, crates } = this.#ground;
    const node = cluster.nodes.find((each) => each.id === id);
    const engine = crates?.engines.find(({ host }) => host === node?.plan.docker);
    if (node === undefined || engine === undefined || status !== "ready") return false;
    return !this.#ground.isHeld(node) && !this.#ground.isHeld(engine);
  }

  /**
   * Skips nodes that are affected by a fault, because they cannot report that a container has
   * ended.
   */
  #judgeShown(running: ReadonlySet<string>, tasks: readonly TaskView[]): void {
    const { cluster } = this.#ground;
    const wrong = tasks.filter(({ id, image, node: on, state, healthy }) => {
      if (image === null || state !== "running" || healthy === false) return false;
      const node = cluster.nodes.find((each) => each.id === on);
      return node !== undefined && !this.#ground.isHeld(node) && !running.has(id);
    });
    this.#counts.shown += wrong.length;
    for (const id of this.#shown.look(wrong.map((task) => task.id))) {
      const said = wrong.filter((task) => task.id === id).map(lineOf);
      this.problems.push(
        `a task has been shown as running for ${SHOWN_PATIENCE_MS / 1_000} s, but its container does not run: ${said.join("")}`,
      );
    }
  }

  /** Asks one node after another. Returns null if there is no answer. */
  async #ask<View>(path: string): Promise<readonly View[] | null> {
    const up = this.#ground.free();
    this.#asked += 1;
    const node = up[this.#asked % Math.max(up.length, 1)];
    return (await node?.get<readonly View[]>(path, ASKED_MS).catch(() => null)) ?? null;
  }
}

function lineOf({ slot, id, nodeName, state, message }: TaskView): string {
  return `${slot} ${id} on ${nodeName ?? "no node"} is ${state} (${message})`;
}
