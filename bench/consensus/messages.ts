import type { LaneTarget } from "./lane.ts";

/** Messages between the bench and its child processes. */

export interface NodeArguments {
  readonly name: string;
  readonly dataDir: string;
  /** The port of libp2p. */
  readonly port: number;
  /** How to join the cluster; null if the node creates it. */
  readonly join: { readonly peer: string; readonly token: string } | null;
}

export type NodeAsk =
  | { readonly kind: "status" }
  | { readonly kind: "admit"; readonly workers: number }
  | { readonly kind: "place"; readonly jobs: number }
  /** Starts measuring, and also records a CPU profile if `profile` is set. */
  | { readonly kind: "watch"; readonly profile: boolean }
  | { readonly kind: "watched"; readonly profile: string | null };

export interface NodeStatus {
  readonly port: number;
  /** The join token of the cluster. */
  readonly token: string;
  readonly leads: boolean;
  readonly voters: number;
  /** Whether the node has applied all entries that it knows to be committed. */
  readonly ready: boolean;
}

export interface NodeWatched {
  /** The share of the time in which the event loop was busy. */
  readonly utilization: number;
  /** The number of durable disk writes. */
  readonly writes: number;
  /** The median time of a durable disk write. */
  readonly writeP50Ms: number;
}

export type ClientProtocol = "frames" | "grpc" | "http";
export type LoadOperation = "write" | "read";

export type LoadAsk =
  | {
      readonly kind: "cell";
      readonly protocol: ClientProtocol;
      readonly targets: readonly LaneTarget[];
      readonly operation: LoadOperation;
      readonly clients: number;
      /** The largest number of connections to each target. */
      readonly connections: number;
      readonly seconds: number;
    }
  /** Writes every key once. */
  | {
      readonly kind: "fill";
      readonly protocol: ClientProtocol;
      readonly targets: readonly LaneTarget[];
    }
  /** Measures the lower limits of this machine: see floor.ts. */
  | { readonly kind: "floor"; readonly targets: readonly LaneTarget[]; readonly seconds: number };

export interface CellResult {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** All successful operations, including those before and after the measured time. */
  readonly operations: number;
  readonly errors: number;
  /** The CPU time of the generator itself for one operation. */
  readonly clientMicros: number;
}

export interface FloorResult {
  readonly roundTrip: Times;
  /** A round trip in which the other process makes 300 bytes durable. */
  readonly synced: Times;
  /**
   * The time from sending a request to three processes until two of them have made 300 bytes
   * durable.
   */
  readonly quorum: Times;
}

export interface Times {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export type LoadAnswer =
  | { readonly kind: "cell"; readonly result: CellResult }
  | { readonly kind: "floor"; readonly result: FloorResult };
