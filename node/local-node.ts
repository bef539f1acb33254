import { z } from "zod";
import type { StateEvent } from "../state/outcome.ts";
import { jobPartSchema } from "../state/schemas/jobs/job.ts";
import type { JobSpec, ServiceSpec } from "../state/spec.ts";
import type { NodeInput } from "./core/effect.ts";
import type { Node } from "./core/node.ts";
import type { Query, Request, Response } from "./core/request.ts";

/** The running core, as the features of its node see it. Tests provide a node in memory. */
export interface LocalNode {
  readonly node: Node;
  /** Whether this node has left its cluster. It then applies no further events. */
  readonly hasLeft: boolean;
  /** The core forwards the request to the manager. */
  request(request: Request, timeoutMs: number): Promise<Response>;
  /** Calls `watcher` with each batch of applied events. Returns a function that unsubscribes. */
  watch(watcher: (events: readonly StateEvent[]) => void): () => void;
}

/** Takes what the core must learn about its machine. */
export interface Inbox {
  deliver(input: NodeInput): void;
}

/**
 * Reads a job as the cluster has it now. Undefined if there is none, or nobody answers.
 * With `near`, services that do not matter for a change of that one may be missing.
 */
export async function readJob(
  local: Pick<LocalNode, "node" | "request">,
  job: string,
  timeoutMs: number,
  near?: ServiceSpec,
): Promise<{ readonly spec: JobSpec } | undefined> {
  if (local.node.holdsLog) return local.node.replica.state.jobs.get(job);
  const query: Query =
    near !== undefined ? { kind: "present-spec", job, near } : { kind: "job-spec", job };
  const response = await local.request({ kind: "read", query, stale: false }, timeoutMs);
  if (response.kind !== "ok") return undefined;
  const { spec } = z.object({ spec: jobPartSchema.optional() }).parse(response.body);
  return spec && { spec };
}
