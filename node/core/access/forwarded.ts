import { type Fault, fault } from "../../../lib/errors.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { type NodeId, taskId } from "../../../state/ids.ts";
import { isCurrent } from "../../../state/supplies.ts";
import type { Query, Request, UserCommand } from "../request.ts";

/* What a worker may send to the manager. Whatever has no rule here is for full members only. */

interface Rule<Asked> {
  /** For docs/reference/access.md. */
  readonly text: string;
  /** Whether the request is about the worker itself or its own tasks. */
  isOwn(asked: Asked, worker: NodeId, state: ClusterState): boolean;
}

type Rules<All extends { readonly kind: string }> = {
  readonly [Kind in All["kind"]]?: Rule<Extract<All, { readonly kind: Kind }>>;
};

export const WORKER_QUERIES: Rules<Query> = {
  node: { text: "Its own record.", isOwn: namesItself },
  drain: { text: "What happens to its own tasks if it leaves.", isOwn: namesItself },
  "job-created": {
    text: "Whether a job still exists, so that it can delete the output of one that was removed.",
    // A worker keeps output for longer than the state keeps its tasks.
    isOwn: () => true,
  },
  proxied: {
    text: "The labels that one of its own Traefik tasks may read.",
    isOwn: ({ task }, worker, { tasks }) =>
      task !== null && tasks.get(taskId(task))?.node === worker,
  },
};

export const WORKER_COMMANDS: Rules<UserCommand> = {
  "node-leave": {
    text: "It leaves the cluster itself, after its tasks have moved.",
    isOwn: ({ node, force }, worker) => node === worker && !force,
  },
  "task-restart": {
    text: "It has one of its own tasks replaced, because the relay of its Docker socket has ended.",
    isOwn: ({ task: id, cause }, worker, { tasks }) => {
      const task = tasks.get(id);
      const hasSocket = task?.node === worker && task.spec.dockerApi !== undefined;
      return cause === "relay-ended" && hasSocket && isCurrent(task);
    },
  },
};

function namesItself({ node }: { node: string }, worker: NodeId, state: ClusterState): boolean {
  return state.findNode(node)?.id === worker;
}

/** A worker never sees a token, so a token's id from it is forged. */
export function mayWorkerSend(request: Request, worker: NodeId, state: ClusterState): boolean {
  if (request.token !== undefined) return false;
  if (request.kind === "read") {
    const rule: Rule<Query> | undefined = WORKER_QUERIES[request.query.kind];
    return rule?.isOwn(request.query, worker, state) === true;
  }
  if (request.kind !== "write") return false;
  const rule: Rule<UserCommand> | undefined = WORKER_COMMANDS[request.command.kind];
  return rule?.isOwn(request.command, worker, state) === true;
}

/** What a person is told who asks a worker about more than its own machine. */
export const WORKER_REFUSAL: Fault = fault(
  "forbidden",
  "This node is a worker, so it answers only about its own machine",
  "Run the command on a full member, or put a token of `orch token create` into ORCH_TOKEN.",
  { isWorker: true },
);
