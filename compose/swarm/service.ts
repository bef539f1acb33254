import { same } from "../../state/equal.ts";
import { MONITOR_MS } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { stackLabels } from "../../state/swarm/names.ts";
import { usualOrder } from "../../state/jobs/update-order.ts";
import { dockerError, rpcError } from "./errors.ts";
import { ownLabels } from "./names.ts";
import { ENDPOINT_ROW } from "./networks.ts";
import { checkChoice, type Context, type Row, type Rows, toMilli, toNano } from "./row.ts";
import type { DockerSpec } from "./shape.ts";

type Direction = "update" | "rollback";

const TYPES = ["service", "system", "batch", "system-batch"] as const;
const MODES = {
  service: "Replicated",
  system: "Global",
  batch: "ReplicatedJob",
  "system-batch": "GlobalJob",
} as const;

/** The fields at the top of the spec. */
export const SERVICE_ROWS: Rows<Omit<DockerSpec, "Name" | "TaskTemplate" | "Networks">> = {
  Labels: {
    read: (labels, context) => ({ labels: ownLabels(labels, context) }),
    show: (service, job) => ({ ...service.labels, ...stackLabels(job, service) }),
    hasNoSpelling: true,
  },
  Mode: {
    read: (mode, { refuse }) => {
      if (Object.keys(mode).length > 1)
        refuse(dockerError(400, "must specify only one service mode"));
      const replicas = mode.Replicated?.Replicas ?? mode.ReplicatedJob?.TotalCompletions ?? 1;
      const most = mode.ReplicatedJob?.MaxConcurrent;
      return {
        type: typeOf(mode),
        replicas,
        maxConcurrent: most === replicas ? undefined : most || undefined,
      };
    },
    show: ({ type, replicas, maxConcurrent = replicas }) => ({
      [MODES[type]]: {
        Replicas: replicas,
        MaxConcurrent: maxConcurrent,
        TotalCompletions: replicas,
      },
    }),
  },
  UpdateConfig: rolloutRow("update"),
  RollbackConfig: rolloutRow("rollback"),
  EndpointSpec: ENDPOINT_ROW,
};

export function typeOf(mode: DockerSpec["Mode"]): ServiceSpec["type"] {
  return TYPES.find((type) => mode[MODES[type]] !== undefined) ?? "service";
}

function rolloutRow(direction: Direction): Row<DockerSpec["UpdateConfig"]> {
  return {
    read: (config, context) => ({ [direction]: config && readRollout(config, direction, context) }),
    show: (service) => service[direction] && showRollout(service, direction, 0),
    hasNoSpelling: true,
  };
}

function readRollout(
  config: NonNullable<DockerSpec["UpdateConfig"]>,
  direction: Direction,
  context: Context,
): object {
  const { Parallelism, Delay, FailureAction, Monitor, MaxFailureRatio, Order } = config;
  const { old, type } = context;
  const refuse = (reason: string): void => context.refuse(rpcError("InvalidArgument", reason));
  checkChoice(context, Order, ["stop-first", "start-first"], `unrecognized update order ${Order}`);
  checkChoice(
    context,
    FailureAction,
    ["pause", "continue", "rollback"],
    `unrecognized update failure action ${FailureAction}`,
  );
  if (old === null && direction === "update" && type.endsWith("batch"))
    refuse("Jobs may not have an update config");
  if ((Delay ?? 0) < 0) refuse("TaskSpec: update-delay cannot be negative");
  if ((Monitor ?? 0) < 0) refuse("TaskSpec: update-monitor cannot be negative");
  if (MaxFailureRatio < 0 || MaxFailureRatio > 1)
    refuse("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1");
  // A default that the client only sends back must stay a default. Otherwise two tasks would write
  // to a volume that the service gets later.
  const isEcho =
    old !== null &&
    old[direction] === undefined &&
    same({ Delay: 0, ...config }, showRollout(old, direction, MONITOR_MS));
  return {
    parallelism: Parallelism,
    delayMs: toMilli(Delay),
    monitorMs: toMilli(Monitor),
    failureAction: FailureAction,
    // Go clients keep only the digits of a 32-bit number.
    maxFailureRatio: Number(Math.fround(MaxFailureRatio).toPrecision(6)) || undefined,
    order: isEcho && Order === "start-first" ? undefined : Order,
  };
}

function orderOf(service: ServiceSpec, direction: Direction): string {
  return service[direction]?.order ?? service.update?.order ?? usualOrder(service);
}

/** Like Swarm, fills in the order and the failure action, but with the defaults of orch. */
export function showRollout(
  service: ServiceSpec,
  direction: Direction,
  usualMonitorMs: number,
): object {
  const config = service[direction] ?? {};
  return {
    Parallelism: config.parallelism ?? 1,
    Delay: toNano(config.delayMs),
    FailureAction: config.failureAction ?? (direction === "update" ? "rollback" : "pause"),
    Monitor: toNano(config.monitorMs ?? usualMonitorMs),
    MaxFailureRatio: config.maxFailureRatio ?? 0,
    Order: orderOf(service, direction),
  };
}
