import type { DataProgress } from "../../state/data/records.ts";
import type { EngineAddress } from "../docker/address.ts";

/** What the handler of an order gets with it. A handler returns a result, or throws OrchError. */
export interface Work {
  /** Aborts when the order is withdrawn, or the node stops. */
  readonly signal: AbortSignal;
  readonly progress: (progress: DataProgress) => void;
}

/** The node whose data is handled. */
export interface DataHost {
  /** The node's `runtimeFolder`. */
  readonly folder: string;
  /** Null while the node has no Docker engine. */
  readonly docker: () => EngineAddress | null;
}
