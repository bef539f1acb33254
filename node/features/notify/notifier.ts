import { Repeated } from "../../../io/repeated.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import { faultOf } from "../../../lib/errors.ts";
import { onPulse } from "../../../runtime/pulse.ts";
import { type Notification, type Receiver, takesNotifications } from "../../../state/receivers.ts";
import type { UserCommand } from "../../core/request.ts";
import type { LocalNode } from "../../local-node.ts";
import { type Courier, emptyNotification } from "./courier.ts";
import { QuorumWatch } from "./quorum-watch.ts";
import type { Failure } from "./send.ts";

/** Slack takes one message a second. */
const LOOK_MS = { receivers: 1_000, none: 5_000 } as const;
const SEND_MS = 20_000;
const WRITE_MS = 10_000;
const RETRY_MS = { first: 2_000, longest: 60_000 } as const;
/** After so many, a notification is sent without its causes, so that it holds up no later one. */
const MAX_REFUSALS = 3;

/** What this node remembers of its deliveries to one receiver. */
interface Lane {
  /** Of the address. A new one is tried at once. */
  readonly version: number;
  isBusy: boolean;
  nextAtMs: number;
  failures: number;
  refusals: number;
  /** The last notification that the receiver has accepted. The log may not know that yet. */
  acceptedId: string | null;
}

/**
 * Delivers the notifications in the log, and the heartbeats, while this node is the manager.
 * Without a manager it reports that. Each receiver has its own lane, so none waits for another.
 */
export class Notifier {
  readonly #local: Pick<LocalNode, "node" | "request">;
  readonly #courier: Courier;
  readonly #quorum: QuorumWatch;
  readonly #log: (line: string) => void;
  readonly #lanes: Map<string, Lane> = new Map();

  constructor(
    local: Pick<LocalNode, "node" | "request">,
    courier: Courier,
    isConnected: ConstructorParameters<typeof QuorumWatch>[1],
    log: (line: string) => void,
  ) {
    this.#local = local;
    this.#courier = courier;
    this.#quorum = new QuorumWatch(local, isConnected);
    this.#log = log;
  }

  /** Returns a function that ends the deliveries. */
  start(): () => void {
    const looks = new Repeated(() => this.#look(), onPulse);
    looks.runWithin(LOOK_MS.receivers);
    return () => looks.stop();
  }

  async #look(): Promise<number> {
    const { holdsLog, replica } = this.#local.node;
    const rows = holdsLog ? [...replica.state.receivers.values()] : [];
    for (const name of this.#lanes.keys())
      if (!replica.state.receivers.has(name)) this.#lanes.delete(name);
    if (rows.length === 0) return LOOK_MS.none;
    await this.#quorum.look();
    for (const row of rows) {
      const lane = this.#laneOf(row.name);
      if (lane.isBusy || performance.now() < lane.nextAtMs) continue;
      lane.isBusy = true;
      void this.#serve(row, lane).finally(() => (lane.isBusy = false));
    }
    return LOOK_MS.receivers;
  }

  #laneOf(name: string): Lane {
    const [old, version] = [this.#lanes.get(name), this.#courier.versionOf(name)];
    if (old !== undefined && (old.version === version || old.isBusy)) return old;
    const lane = {
      version,
      isBusy: false,
      nextAtMs: 0,
      failures: 0,
      refusals: 0,
      acceptedId: null,
    };
    this.#lanes.set(name, lane);
    return lane;
  }

  async #serve(row: Receiver, lane: Lane): Promise<void> {
    const { isManager, manager, timeMs } = this.#local.node;
    if (manager === null) {
      const alarm = this.#quorum.alarmFor(row);
      if (alarm !== null && (await this.#deliver(row, lane, alarm)) === null)
        this.#quorum.noteTold(row.name, alarm);
      return;
    }
    // The manager reports the end of what a log holder has told.
    await this.#quorum.handOver(row.name, (command) => this.#write(command));
    const [head, isHeartbeat] = [row.outbox[0], row.kind === "heartbeat"];
    const isDue = isHeartbeat || (head !== undefined && takesNotifications(row, timeMs));
    if (!isManager || !isDue) return;
    const found = await this.#deliver(row, lane, head ?? emptyNotification(this.#local.node));
    const failure = found?.reason ?? null;
    if (isHeartbeat && failure === null) lane.nextAtMs = performance.now() + row.delayMs;
    // Neither heartbeats nor retries fill the log, and an old address says nothing of the new one.
    const isNews = failure !== row.failure || (failure === null && !isHeartbeat);
    if (isNews && (failure === null || lane.version === this.#courier.versionOf(row.name)))
      await this.#write({
        kind: "receiver-delivery",
        receiver: row.name,
        id: head?.id ?? null,
        failure,
      });
  }

  async #deliver(row: Receiver, lane: Lane, notification: Notification): Promise<Failure | null> {
    if (lane.acceptedId === notification.id) return null;
    const failure = await this.#courier
      .send(
        row.name,
        lane.refusals < MAX_REFUSALS ? notification : withoutCauses(notification),
        SEND_MS,
      )
      .catch((error: unknown): Failure => ({ reason: faultOf(error).message }));
    if (failure === null) {
      [lane.acceptedId, lane.failures, lane.refusals] = [notification.id, 0, 0];
      return null;
    }
    lane.refusals = failure.isRefusal === true ? lane.refusals + 1 : 0;
    if (lane.failures === 0) this.#log(`Cannot notify ${row.name}: ${failure.reason}`);
    const waitMs = backoffMs(RETRY_MS.first, lane.failures++, RETRY_MS.longest);
    lane.nextAtMs = performance.now() + Math.max(waitMs, failure.retryAfterMs ?? 0);
    return failure;
  }

  async #write(command: UserCommand): Promise<boolean> {
    const request = { kind: "write", key: crypto.randomUUID(), command } as const;
    return (await this.#local.request(request, WRITE_MS)).kind === "ok";
  }
}

function withoutCauses(notification: Notification): Notification {
  const bare = { cause: "The receiver has refused the details.", remedy: null, diagnosis: null };
  const problems = notification.problems.map((each) => Object.assign({}, each, bare));
  return { ...notification, problems };
}
