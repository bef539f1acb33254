import type { BackupStep, Credentials } from "../../../contract/data/backups.ts";
import { pause, whileWaiting } from "../../../io/waits.ts";
import { ERRORS, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { DataHost, Work } from "../../../runtime/data/work.ts";
import { ordersOf } from "../../../state/data/orders.ts";
import type { DataResult, OrderOf } from "../../../state/data/records.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Asker, Read } from "../../network/peers/request.ts";
import { askManager, noManager } from "../../ask-manager.ts";
import { versionOf } from "../programs/versions.ts";
import { isLocal } from "./address.ts";
import {
  type BackupParts,
  MANAGER_MS,
  presentState,
  storedCredentials,
  type TaskContext,
} from "./context.ts";
import {
  BACKUP_CREDENTIALS,
  BACKUP_PROBE,
  BACKUP_TASK,
  type BackupTask,
  type Probed,
} from "./requests.ts";
import type { RepositoryWork } from "./work.ts";

const REPORT_MS = 500;
/** A node may have to install restic first. */
const PROBE_MS = 300_000;

/** Serves the requests about off-site backups. The code that does the work is loaded on demand. */
export class Repositories {
  readonly #self: NodeId;
  readonly #parts: BackupParts;
  readonly #readTask: Read<DataOf<typeof BACKUP_TASK.schema>, BackupStep>;
  readonly #readCredentials: Read<DataOf<typeof BACKUP_CREDENTIALS.schema>, Credentials>;
  readonly #probes: Asker<DataOf<typeof BACKUP_PROBE.schema>, Probed>;
  #loaded: Promise<RepositoryWork> | undefined;

  constructor(peers: Peers, parts: BackupParts) {
    this.#self = peers.self;
    this.#parts = parts;
    this.#readTask = peers.stream<DataOf<typeof BACKUP_TASK.schema>, BackupStep>(
      BACKUP_TASK,
      ({ task }, { signal }) => this.#answer(task, signal),
    );
    this.#readCredentials = peers.stream(BACKUP_CREDENTIALS, async ({ target }, { from }) => [
      await this.#credentialsFor(from, target),
    ]);
    this.#probes = peers.question(BACKUP_PROBE, async ({ repository, marker }) => {
      await (await this.#work()).probe(repository, marker, AbortSignal.timeout(PROBE_MS));
      return { resticVersion: await versionOf("restic"), isLocal: await isLocal(repository) };
    });
  }

  /** Has the manager do the task, and yields how far it is. Throws OrchError. */
  async *ask(task: BackupTask, signal: AbortSignal): AsyncIterable<BackupStep> {
    let progress: BackupStep = { doing: "asking the manager" };
    // An attempt that breaks off must leave none of its lines in the answer.
    const attempt = async ({ id }: { id: NodeId }): Promise<readonly BackupStep[]> => {
      const answer: BackupStep[] = [];
      for await (const step of id === this.#self
        ? this.#answer(task, signal)
        : this.#readTask(id, { kind: "backup-task", task }, signal))
        if (step.doing === undefined) answer.push(step);
        else progress = step;
      return answer;
    };
    const answer = askManager(this.#parts.loop, attempt, { signal, patienceMs: MANAGER_MS });
    yield* whileWaiting(answer, () => progress, REPORT_MS);
    yield* await answer;
  }

  /** Carries out an order. The node keeps the credentials only meanwhile, and only in memory. */
  async perform(
    host: DataHost,
    order: OrderOf<"upload" | "download">,
    work: Work,
  ): Promise<DataResult> {
    const credentials = await this.#fetchCredentials(order.target.name, work.signal);
    return (await this.#work()).perform(host, order, credentials, work);
  }

  readonly use: RepositoryWork["use"] = async (where, read) =>
    (await this.#work()).use(where, read);

  #work(): Promise<RepositoryWork> {
    return (this.#loaded ??= import("./work.ts").then(
      (code) => new code.RepositoryWork(this.#parts),
    ));
  }

  async *#answer(task: BackupTask, signal: AbortSignal): AsyncIterable<BackupStep> {
    let doing = "opening the repository";
    let attached: readonly string[] = [];
    const context: TaskContext = {
      ...this.#parts,
      signal,
      say: (text) => (doing = text),
      attach: (lines) => (attached = lines),
      probe: (node, repository, marker) =>
        this.#probes.one(
          node,
          { kind: "backup-probe", repository, marker },
          AbortSignal.any([signal, AbortSignal.timeout(PROBE_MS)]),
        ),
    };
    const result = this.#work().then((work) => work.answer(context, task));
    yield* whileWaiting(result, () => ({ doing }), REPORT_MS);
    for (const line of attached) yield { line };
    yield { result: await result };
  }

  async #credentialsFor(node: NodeId, target: string): Promise<Credentials> {
    const orders = ordersOf(await presentState(this.#parts), node);
    if (orders.some((order) => "target" in order && order.target.name === target))
      return storedCredentials(this.#parts, target);
    throw new OrchError(fault("forbidden", `Node ${node} has no order for this backup target`, ""));
  }

  /** It outlasts an election. */
  async #fetchCredentials(target: string, signal: AbortSignal): Promise<Credentials> {
    const limit = AbortSignal.any([signal, AbortSignal.timeout(3 * MANAGER_MS)]);
    while (!limit.aborted) {
      const { manager } = this.#parts.loop.node;
      try {
        if (manager === this.#self) return await this.#credentialsFor(manager, target);
        if (manager !== null)
          for await (const found of this.#readCredentials(
            manager,
            { kind: "backup-credentials", target },
            limit,
          ))
            return found;
      } catch (error) {
        if (!limit.aborted && !ERRORS[faultOf(error).code].retryable) throw error;
      }
      await pause(REPORT_MS, limit);
    }
    throw noManager();
  }
}
