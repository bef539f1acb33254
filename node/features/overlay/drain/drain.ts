import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "../../../../lib/errors.ts";
import type { TaskId } from "../../../../state/ids.ts";
import { gatewayAddress, nodeAddress } from "../../../../state/overlay/addresses.ts";
import type { Directory } from "../../../../state/overlay/directory.ts";
import { targetsOf } from "../../../../state/overlay/targets.ts";
import type { Connection } from "./connections.ts";
import { OpenRequests } from "./open-requests.ts";

const LOOK_MS = 100;

/** A task that no node sends new connections any longer. */
export interface Draining {
  readonly task: TaskId;
  readonly slot: string;
  readonly limitMs: number;
  /** Whether its stop may still wait. */
  readonly mayWait: () => boolean;
}

export interface DrainParts {
  readonly directory: Directory;
  readonly connections: () => Promise<readonly Connection[]>;
  readonly log: (line: string) => void;
}

/** Resolves when the task has no open request, or should not wait any longer. Never rejects. */
export async function awaitRequests(draining: Draining, parts: DrainParts): Promise<void> {
  const { task, slot, limitMs, mayWait } = draining;
  const { directory, connections, log } = parts;
  const requests = new OpenRequests();
  const endMs = performance.now() + limitMs;
  try {
    while (mayWait() && !isLast(task, directory)) {
      const found = await connections();
      const ingress = ingressAddresses(task, directory);
      const open = requests.count(found, (client) => ingress.has(client), performance.now());
      if (open === 0) return;
      if (performance.now() >= endMs) {
        const what = open === 1 ? "1 open request" : `${open} open requests`;
        return log(
          `${slot} is stopped with ${what} after a wait of ${limitMs / 1000} s. To wait longer, raise its stop_grace_period`,
        );
      }
      await delay(LOOK_MS, null, { ref: false });
    }
  } catch (error) {
    if (mayWait())
      log(`${slot} is stopped without a wait for its open requests: ${messageOf(error)}`);
  }
}

/**
 * Whether no other task takes the service's connections, so that a wait would lengthen an outage.
 * After a restart of orch, the rows may be too old to tell. The task's own row shows that.
 */
function isLast(task: TaskId, directory: Directory): boolean {
  const row = directory.endpoints.get(task);
  if (row?.state !== "draining") return false;
  return targetsOf(directory.endpointsOf(row.service), new Set()).length === 0;
}

/** The addresses from which the ingress calls the task. */
function ingressAddresses(task: TaskId, { endpoints, services, peers }: Directory): Set<string> {
  const service = services.get(endpoints.get(task)?.service ?? "");
  if (service === undefined || !("routes" in service)) return new Set();
  return new Set(
    [...peers.values()].flatMap(({ subnet }) => [nodeAddress(subnet), gatewayAddress(subnet)]),
  );
}
