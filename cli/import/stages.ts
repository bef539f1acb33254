import { HANDOVER_LABEL, handoverText } from "../../state/overlay/handover.ts";
import type { TakenPort } from "../../state/overlay/rows.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { type Memo, withoutTasks } from "./parking.ts";
import type { Spec } from "./shapes.ts";
import type { Machine } from "./machines.ts";

/**
 * The forms that a service has in orch while it moves. It never returns to an earlier one.
 *
 * - `idle`: it has no tasks. This shows that orch accepts it, before it stops in Swarm.
 * - `hidden`: its tasks run, but Swarm still gets all connections to its ports.
 * - `serving`: it gets the new connections.
 * - `bound`: new tasks have the ports with `mode: host`, which Swarm's containers held before.
 * - `moved`: it is as it was in Swarm.
 */
const STAGES = ["idle", "hidden", "serving", "bound", "moved"] as const;
export type Stage = (typeof STAGES)[number];

const STAGE_LABEL = "orch.import";
const SAFE_UPDATE = { Parallelism: 1, Order: "start-first", FailureAction: "rollback" };

export function stageOf({ Labels }: Spec): Stage {
  return STAGES.find((stage) => stage === Labels?.[STAGE_LABEL]) ?? "moved";
}

export function hasReached(spec: Spec, stage: Stage): boolean {
  return STAGES.indexOf(stageOf(spec)) >= STAGES.indexOf(stage);
}

export function specAt({ spec, ports, stopsFirst }: Move, stage: Stage): Spec {
  if (stage === "moved") return spec;
  const taken = handoverText(stage === "idle" || stage === "hidden" ? [] : ports);
  const marked = {
    ...spec,
    Labels: { ...spec.Labels, [STAGE_LABEL]: stage, [HANDOVER_LABEL]: taken },
  };
  if (stage === "idle") return withoutTasks(marked);
  if (stage === "bound") return { ...marked, UpdateConfig: SAFE_UPDATE };
  if (stopsFirst) return marked;
  const Ports = (spec.EndpointSpec?.Ports ?? []).filter(
    ({ PublishMode, PublishedPort }) => PublishMode !== "host" || !PublishedPort,
  );
  return { ...marked, EndpointSpec: { ...spec.EndpointSpec, Ports } };
}

/** Whether the service needs the stage `bound`. */
export function bindsLater({ service, stopsFirst }: Move): boolean {
  return !stopsFirst && service.ports.some(({ mode, host }) => mode === "host" && host !== null);
}

/** How one service moves. */
export interface Move {
  readonly swarmId: string;
  readonly name: string;
  /** What Swarm had when the plan was made. */
  readonly original: Spec;
  /** What orch gets in the end. It refers to networks by their names. */
  readonly spec: Spec;
  readonly job: string;
  readonly service: ServiceSpec;
  readonly memo: Memo;
  /** The machine of each task that ran in Swarm. */
  readonly homes: readonly Machine[];
  readonly stopsFirst: boolean;
  /** How many tasks must be healthy in orch. */
  readonly needed: number;
  readonly ports: readonly TakenPort[];
}
