import type { ConditionCache } from "../views/condition-cache.ts";
import { isLogHolder } from "../../../consensus/membership.ts";
import { present } from "../../../lib/assert.ts";
import { ERRORS, type Fault, fault } from "../../../lib/errors.ts";
import type { Millis } from "../../../lib/millis.ts";
import { refuseRemoval } from "../../../state/apply/nodes/nodes.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { Command, CommandOf } from "../../../state/command.ts";
import { tooEarlyFault } from "../../../state/feature-level.ts";
import type { NodeId } from "../../../state/ids.ts";
import { findPredecessor } from "../../../state/nodes/reinstall.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import type { Outcome } from "../../../state/outcome.ts";
import { commandSchema } from "../../../state/schemas/command.ts";
import { newerPart } from "../../../state/schemas/levels.ts";
import { mayWorkerSend, WORKER_REFUSAL } from "../access/forwarded.ts";
import { answered, type ForwardedRequest, tryAgain } from "../message.ts";
import {
  isSecretQuery,
  type Request,
  type Response,
  type SecretQuery,
  type UserCommand,
} from "../request.ts";
import { removedFault } from "../shutdown.ts";
import { MAX_ENTRY_BYTES, SESSION_MISSED_MS } from "../timing.ts";
import { connectionKeyView } from "../views/access/connection-key.ts";
import { answerQuery } from "../views/query.ts";
import { dateMsOf, ok, type QueryContext, type QueryResult } from "../views/answer.ts";
import { answerToken } from "../views/access/for-token.ts";
import type { LeadershipTransfers } from "./leadership-transfers.ts";
import type { NodeLiveness } from "./liveness.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals, RequestKey } from "./proposals.ts";
import { queryContextOf } from "./query-context.ts";
import type { Reads } from "./reads.ts";
import type { Upgrades } from "./upgrades.ts";
import type { SessionTable } from "./worker-sessions.ts";

export interface UserRequestsParts {
  readonly proposals: Proposals;
  readonly conditions: ConditionCache;
  readonly reads: Reads;
  readonly transfers: LeadershipTransfers;
  readonly liveness: NodeLiveness;
  readonly sessions: SessionTable;
  readonly upgrades: Upgrades;
}

/** Answers the requests of users, which their nodes forward to the manager. */
export class UserRequests implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #parts: UserRequestsParts;
  /** The removals that were proposed but are not applied yet. */
  readonly #removals: Set<Command> = new Set();
  readonly queryContext: QueryContext;
  #lastTickMs: Millis;

  constructor(context: ManagerContext, parts: UserRequestsParts, now: Millis) {
    this.#context = context;
    this.#parts = parts;
    this.queryContext = queryContextOf(context, parts, () => this.#lastTickMs);
    this.#lastTickMs = now;
  }

  tick(now: Millis): void {
    this.#lastTickMs = now;
  }

  /**
   * Whether the removal of this node is proposed but not applied yet. The node must not become a
   * standby now, because it would receive the log entry with the new join secret.
   */
  isBeingRemoved(node: NodeId): boolean {
    return [...this.#removals].some((command) => "node" in command && command.node === node);
  }

  /**
   * Answers a request, either at once or when a quorum has confirmed the read or committed the
   * write.
   */
  handle(forwarded: ForwardedRequest, now: Millis): void {
    const { from, id, request } = forwarded;
    const refusal = request.kind === "read" ? null : this.#refuseSender(forwarded);
    if (refusal !== null) {
      this.#answer(from, id, refusal);
    } else if (request.kind === "write") {
      this.#write(forwarded, request, now);
    } else if (request.kind === "read") {
      this.#parts.reads.ask({
        // The sender is checked this late because it may be removed or demoted meanwhile. It must
        // not learn the join secret that was renewed to keep it out.
        confirmed: () =>
          this.#answer(from, id, this.#refuseSender(forwarded) ?? this.#queryResponse(request)),
        failed: () => this.#tryAgain(from, id, false),
      });
    } else if (request.kind === "finalize") {
      this.#parts.upgrades.finalize(now, (outcome) => {
        if (outcome === null) this.#tryAgain(from, id, false);
        else this.#answer(from, id, this.#writeResponse(outcome, null));
      });
    } else {
      this.#parts.transfers.ask(from, id, request.node);
    }
  }

  #refuseSender({ from, request }: ForwardedRequest): Response | null {
    const { state } = this.#context.replica;
    const record = state.nodes.get(from);
    if (record === undefined) return { kind: "refused", fault: removedFault() };
    if (!isWorker(record) || mayWorkerSend(request, from, state)) return null;
    return { kind: "refused", fault: WORKER_REFUSAL };
  }

  #write(
    { from, id, since }: ForwardedRequest,
    request: Extract<Request, { kind: "write" }>,
    now: Millis,
  ): void {
    const { state } = this.#context.replica;
    const { command, token } = request;
    // Each token has its own keys, so that it cannot take those of other users.
    const key = token === undefined ? request.key : `${token}:${request.key}`;
    const keyed = withAuthor({ key, since }, request, from, state);
    const before = state.cachedOutcome(key, command);
    if (before !== undefined) {
      this.#answer(from, id, this.#writeResponse(before, command));
    } else if (command.kind === "node-admit" && this.#hears(command.node, now)) {
      this.#answer(from, id, { kind: "refused", fault: runningFault(command.node) });
    } else if (command.kind === "node-admit") {
      const admission = admissionFor(command, state, this.#parts.liveness, now);
      if (admission === null) this.#tryAgain(from, id, false);
      else this.#propose({ from, id }, command, admission, now, keyed);
    } else if (command.kind !== "node-remove" || !this.#mayHoldLog(command.node)) {
      this.#propose({ from, id }, command, command, now, keyed);
    } else {
      // Removing two log holders at once could destroy the quorum. So the node is only told to
      // leave, and the voter manager removes it when it no longer holds the log. Nobody waits for
      // the node's tasks, because a hostile node would never report that they have ended. This
      // needs no idempotency key, because telling a node twice has the same effect as once.
      const { node, force } = command;
      const refusal = refuseRemoval(state.nodes.get(node), force);
      const leave = { kind: "node-leave", node, force: true } as const;
      if (refusal !== null) return this.#answer(from, id, { kind: "refused", fault: refusal });
      this.#propose({ from, id }, command, leave, now, { ...keyed, key: null, since: null });
    }
  }

  /**
   * Whether the node's process runs. If so, a machine that wants to join under the same id is a
   * copy and must not take its place.
   */
  #hears(node: NodeId, now: Millis): boolean {
    // If the node is being removed, its join is refused because of the removal, not as a copy.
    if (this.#context.replica.state.nodes.get(node)?.removing === true) return false;
    const { session } = this.#parts.sessions.evidence(node);
    if (session === null || session.brokenAtMs !== null) return false;
    return now - session.lastHeardMs < SESSION_MISSED_MS;
  }

  /** Whether the node holds the log, or may do so when the pending change of Raft is applied. */
  #mayHoldLog(node: NodeId): boolean {
    const { state, membership, raft } = this.#context.replica;
    const record = state.nodes.get(node);
    return record !== undefined && (raft.changePending || isLogHolder(membership, record.raftId));
  }

  /**
   * `asked`: the command that the user sent. `command`: the command that carries it out, sometimes
   * a different one.
   */
  #propose(
    { from, id }: Pick<ForwardedRequest, "from" | "id">,
    asked: UserCommand,
    command: Command,
    now: Millis,
    key: RequestKey,
  ): void {
    const settled = (outcome: Outcome | null, events: readonly unknown[]): void => {
      this.#removals.delete(command);
      // Expect the node to start now, unless the write was a duplicate. A duplicate has no events,
      // and the node may have started long ago.
      if (asked.kind === "node-admit" && events.length > 0) {
        this.#parts.sessions.expect(asked.node, now);
      }
      if (outcome === null) this.#tryAgain(from, id, true);
      else this.#answer(from, id, this.#writeResponse(outcome, asked));
    };
    const proposal = this.#parts.proposals.propose(command, now, settled, key);
    if (proposal.kind === "proposed") {
      if (command.kind === "node-remove") this.#removals.add(command);
      return;
    }
    if (proposal.reason === "overloaded") {
      this.#answer(from, id, { kind: "refused", fault: OVERLOADED });
    } else if (proposal.reason === "too-early") {
      const { featureLevel } = this.#context.replica.state;
      const part = present(newerPart(commandSchema, command, featureLevel), "a part is too new");
      const refusal = tooEarlyFault(part, featureLevel, this.#parts.upgrades.pending);
      this.#answer(from, id, { kind: "refused", fault: refusal });
    } else if (proposal.reason === "too-large") {
      this.#answer(from, id, { kind: "refused", fault: TOO_LARGE });
    } else {
      this.#tryAgain(from, id, false);
    }
  }

  #writeResponse(outcome: Outcome, command: UserCommand | null): Response {
    if (outcome.kind === "refused") return { kind: "refused", fault: asFinal(outcome.fault) };
    const { replica, self } = this.#context;
    const { state } = replica;
    const body =
      command?.kind === "node-admit"
        ? admitted(state, command.node)
        : { version: outcome.version, changed: outcome.changed };
    return { kind: "ok", index: replica.raft.appliedIndex, manager: self, body };
  }

  #queryResponse({ query, token }: Extract<Request, { kind: "read" }>): Response {
    const { replica, self } = this.#context;
    const { state } = replica;
    const answer = (): QueryResult =>
      isSecretQuery(query)
        ? this.#aboutSecrets(query)
        : answerQuery(state, query, this.queryContext, this.#parts.conditions);
    const result =
      token === undefined
        ? answer()
        : answerToken(
            state,
            { id: token, dateMs: dateMsOf(state, this.queryContext) },
            query,
            answer,
          );
    if (result.kind === "refused") return result;
    return { kind: "ok", index: replica.raft.appliedIndex, manager: self, body: result.body };
  }

  #aboutSecrets({ kind }: SecretQuery): QueryResult {
    const { state } = this.#context.replica;
    const { sessions } = this.#parts;
    return kind === "connection-key"
      ? ok(connectionKeyView(state, (node, index) => sessions.knowsKey(node, index)))
      : ok({ clusterId: state.clusterId, joinSecret: state.joinSecret });
  }

  #answer(from: NodeId, id: number, response: Response): void {
    this.#context.send(from, answered(id, response));
  }

  #tryAgain(from: NodeId, id: number, mayHaveApplied: boolean): void {
    this.#context.send(from, tryAgain(id, { manager: null, mayHaveApplied }));
  }
}

function withAuthor(
  { key, since }: RequestKey,
  { token, isByAdmin }: Extract<Request, { kind: "write" }>,
  from: NodeId,
  state: ClusterState,
): RequestKey {
  if (token !== undefined) return { key, since, token };
  if (isByAdmin !== true) return { key, since };
  return { key, since, adminOn: state.nodes.get(from)?.name ?? from };
}

function admitted({ clusterId, nodes }: ClusterState, id: NodeId): object {
  const node = nodes.get(id);
  return {
    clusterId,
    raftId: node?.raftId ?? 0,
    ...(node?.role === "worker" && { isWorker: true }),
  };
}

function runningFault(node: NodeId): Fault {
  const message = `Node ${node} is running, so this machine cannot join in its place`;
  const hint = "If this machine is a copy of that node's, join with an empty folder as --data-dir.";
  return fault("conflict", message, hint, { node, isRunning: true });
}

const TOO_LARGE = fault(
  "too-large",
  `The change is larger than ${MAX_ENTRY_BYTES >> 20} MiB, the limit for one entry of the log`,
  "Split the job, or put large values into configs or volumes.",
);
const OVERLOADED = fault(
  "overloaded",
  "Too many writes are waiting for a quorum to confirm them",
  "Wait and try again. If this persists, `orch cluster status` shows which voters are away.",
);

type Admit = CommandOf<"node-admit">;

/**
 * Returns the admission to propose, which names the node that a reinstalled machine replaces.
 * Returns null while it is open whether that node still runs. The join must then be asked again.
 */
function admissionFor(
  { replaces: _claimed, ...plain }: Admit,
  state: ClusterState,
  liveness: Pick<NodeLiveness, "settle">,
  now: Millis,
): Admit | null {
  if (state.nodes.has(plain.node)) return plain;
  // A worker could claim the machine of another node, and so get its labels and its tasks.
  if (plain.role === "worker") return plain;
  // A member of release 0.4.0 that has just started marks no guesses.
  if (plain.guessed === undefined) return plain;
  const predecessor = findPredecessor(state.nodes, plain.facts, plain.guessed);
  if (predecessor === undefined) return plain;
  const verdict = liveness.settle(predecessor, now);
  if (verdict === "open") return null;
  return verdict === "down" ? { ...plain, replaces: predecessor.id } : plain;
}

/**
 * The log remembers a refusal under the write's key, so a client would repeat it in vain until its
 * time is up. Only a forgotten key and a change of the sealing key are not remembered.
 */
function asFinal(refusal: Fault): Fault {
  const { code, details, hint } = refusal;
  if (!ERRORS[code].retryable || code === "unknown" || details["isKeyChanging"]) return refusal;
  return {
    ...refusal,
    hint: `Nothing was changed. ${hint}`,
    details: { ...details, isFinal: true },
  };
}
