import type { ProblemView } from "./types.ts";

/** The views of a job's versions, and of what a file would change. See types.ts for the rules. */

export interface VersionView {
  readonly version: number;
  readonly status: "current" | "earlier" | "failed";
  readonly cause: string;
  /** Whether a rollback without a version returns to this one. */
  readonly isRollbackTarget: boolean;
  /** The services that differ from the version before. The oldest version lists all. */
  readonly changed: readonly string[];
  /** The images of the version, each only once. */
  readonly images: readonly string[];
  readonly createdAt: string;
}

export interface ServiceDiffView {
  readonly service: string;
  readonly change: "added" | "changed" | "removed";
  /** `key` is written as in a Compose file. Null means that the key is absent, or the default. */
  readonly keys: readonly {
    readonly key: string;
    readonly from: string | null;
    readonly to: string | null;
  }[];
}

export interface JobDiffView {
  readonly name: string;
  /** Null if there is no earlier version. */
  readonly from: number | null;
  readonly to: number;
  readonly services: readonly ServiceDiffView[];
}

/** What would happen to one slot. */
export interface PlanStepView {
  /** `wait`: the new task of the slot would find no node. */
  readonly action: "place" | "restart" | "stop" | "wait";
  readonly slot: string;
  /** The name of the node that has the slot's task now. */
  readonly from: string | null;
  /** The name of the node that would get the new task. Null if it is chosen later. */
  readonly to: string | null;
  readonly message: string;
}

export interface PlanView extends JobDiffView {
  readonly changed: boolean;
  /** At most 1,000 steps. `counts` includes those that were left out. */
  readonly steps: readonly PlanStepView[];
  readonly counts: Readonly<Record<PlanStepView["action"], number>>;
  readonly warnings: readonly ProblemView[];
}
