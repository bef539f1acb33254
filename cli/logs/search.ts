import type { NodeOutputView } from "../../contract/output.ts";
import { inBatches } from "../../io/batches.ts";
import { mergeByTime } from "../../io/merge.ts";
import { someInWords } from "../../lib/words.ts";
import { ResumePoint } from "../../runtime/output/resume-point.ts";
import type { Client } from "../client/client.ts";
import { usageError } from "../errors.ts";
import { findTarget, looksLikeTaskId, type Target } from "../target.ts";
import type { Progress } from "./follow.ts";
import {
  laterSelection,
  missingText,
  nodeReader,
  orFailure,
  queryOf,
  type Scope,
  type Selection,
  type TaskLine,
} from "./lines.ts";
import { jobOf, MAX_STREAMS } from "./tasks.ts";

/** What the user must know to judge the lines. `isGap`: a node or task could not be read. */
export interface Remark {
  readonly text: string;
  readonly isGap: boolean;
}

/** A search through the output of all tasks that a target has ever had. */
export class OutputSearch {
  readonly #client: Client;
  readonly #scope: Scope;
  readonly #selection: Selection;
  readonly #nodes: readonly NodeOutputView[];
  readonly #beganMs: number;
  readonly #failures: string[] = [];
  /** A node may have been too slow to say where its record begins. */
  #firstTime: string | null = null;

  private constructor(
    client: Client,
    scope: Scope,
    selection: Selection,
    nodes: readonly NodeOutputView[],
    beganMs: number,
  ) {
    this.#client = client;
    this.#scope = scope;
    this.#selection = selection;
    this.#nodes = nodes;
    this.#beganMs = beganMs;
  }

  /** Asks all nodes what they have. Throws OrchError `not-found` if there is no such target. */
  static async begin(client: Client, text: string, selection: Selection): Promise<OutputSearch> {
    const beganMs = performance.now();
    const { node, ...scope } = await scopeOf(client, await findTarget(client, text));
    const { since, until } = laterSelection(selection, performance.now() - beganMs);
    const all = await client.get("/v1/output", {
      ...scope,
      ...(node && { node }),
      ...queryOf({ since, until }),
    });
    // A task runs on only one node, so the others need not answer.
    const owners = all.filter(({ slots }) => scope.task !== undefined && slots.length > 0);
    const nodes = owners.length > 0 ? owners : all;
    const count = nodes.filter(({ slots }) => slots.length > 0).length;
    if (count > MAX_STREAMS) {
      const message = `${count} nodes have output of ${text}, but \`orch logs\` can merge at most ${MAX_STREAMS}`;
      throw usageError(message, "Name a service, a slot or a task.");
    }
    return new OutputSearch(client, scope, selection, nodes, beganMs);
  }

  get slots(): readonly string[] {
    return this.#nodes.flatMap(({ slots }) => slots);
  }

  /** The names of the nodes whose output is missing, because they do not answer. */
  get silentNodes(): readonly string[] {
    return this.#named("silent", "down");
  }

  #named(...statuses: NodeOutputView["status"][]): string[] {
    return this.#nodes
      .filter(({ status }) => statuses.includes(status))
      .map(({ nodeName }) => nodeName);
  }

  /** Whether the nodes that answer have no output of the target. */
  get isEmpty(): boolean {
    return this.#nodes.every(({ slots, beginsAt }) => slots.length === 0 && beginsAt === null);
  }

  /** Yields the matching lines of all nodes by time. A follower can go on from `progress`. */
  async *lines(
    signal: AbortSignal,
    progress: Progress | null,
  ): AsyncGenerator<readonly TaskLine[], void> {
    const selection = laterSelection(this.#selection, performance.now() - this.#beganMs);
    const sources = this.#nodes
      .filter(({ slots }) => slots.length > 0)
      .map(({ node, nodeName }) => {
        const reader = nodeReader(
          this.#client,
          node,
          { scope: this.#scope, selection },
          (missing) => this.#failures.push(missingText(missing)),
        );
        const fail = (why: string): number =>
          this.#failures.push(`The output on node ${nodeName} is missing: ${why}`);
        return inBatches(orFailure(reader.lines(signal), fail));
      });
    for await (const lines of mergeByTime(sources)) {
      this.#firstTime ??= lines[0]?.time ?? null;
      for (const line of progress === null ? [] : lines) {
        const point = progress?.found.get(line.task) ?? new ResumePoint();
        progress?.found.set(line.task, point);
        point.accept(line);
      }
      yield lines;
    }
  }

  /** Says first where the record begins, and then what is missing. Call it after `lines`. */
  remarks(): readonly Remark[] {
    const [beginsAt] = [...this.#nodes.map((node) => node.beginsAt), this.#firstTime]
      .filter((time) => time !== null)
      .toSorted();
    const lossy = this.#nodes.filter(({ lostUntil }) => lostUntil !== null);
    const lostUntil = lossy
      .flatMap((node) => node.lostUntil ?? [])
      .toSorted()
      .at(-1);
    const notes = [
      beginsAt === undefined ? "The record is empty." : `The record begins at ${beginsAt}.`,
      ...about(
        lossy.map(({ nodeName }) => nodeName),
        (names) =>
          `Output from before ${lostUntil} may be missing, because it was rotated away or deleted on ${names}.`,
      ),
      ...this.#nodes.flatMap(({ nodeName, diskFullAt }) =>
        diskFullAt === null
          ? []
          : `Output may be missing, because a disk of node ${nodeName} was full from ${diskFullAt}.`,
      ),
      ...about(
        this.#named("down-before"),
        (names) => `The search leaves out ${names}, which went down before the range begins.`,
      ),
    ];
    const gaps = [
      ...about(
        this.silentNodes,
        (names) => `There is no answer from ${names}, so any output that is there is missing.`,
      ),
      ...this.#failures,
    ];
    return [
      ...notes.map((text) => ({ text, isGap: false })),
      ...gaps.map((text) => ({ text, isGap: true })),
    ];
  }
}

function about(nodes: readonly string[], sentence: (names: string) => string): string[] {
  return nodes.length === 0
    ? []
    : [sentence(`${nodes.length === 1 ? "node" : "nodes"} ${someInWords(nodes)}`)];
}

/** A service or task that no longer exists may still have output, so only the job must exist. */
async function scopeOf(client: Client, target: Target): Promise<Scope> {
  const job = jobOf(target);
  if (target.kind === "job-or-task" && looksLikeTaskId(job)) {
    // Only its own node has the output of a task, so no other node is asked.
    const task = await client.find("/v1/tasks/{id}", { id: job });
    if (task !== null) return { task: job, ...(task.node !== null && { node: task.node }) };
    if ((await client.find("/v1/jobs/{name}", { name: job })) === null) return { task: job };
  }
  await client.get("/v1/jobs/{name}", { name: job });
  if (target.kind === "job-or-task") return { job };
  return target.kind === "slot" ? { job, slot: target.slot } : { job, service: target.service };
}
