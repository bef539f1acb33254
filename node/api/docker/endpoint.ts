import type { z } from "zod";
import type { ClusterState } from "../../../state/cluster.ts";
import type { Backend } from "../backend.ts";
import type { Cluster } from "../call.ts";

/* What an endpoint of the Docker API is. Endpoints get data and return data, without HTTP. */

/** What a node with the log knows. It includes every write that was confirmed before. */
export interface World {
  readonly state: ClusterState;
  /** The id of the node that is the manager. */
  readonly manager: string | null;
  readonly dateMs: number;
}

/** A request without its body. */
export interface DockerRequest {
  /** The minor number of the client's API version, such as 41 for 1.41. */
  readonly minor: number;
  /** The part of the path that `{id}` stands for. Empty if the path has none. */
  readonly id: string;
  readonly query: Readonly<Record<string, string>>;
}

/**
 * A pure function of the state. It may run on another node, so its input and its answers are JSON.
 * `answer` may throw OrchError. It must read the state before it returns, but the iterable may
 * translate records lazily, because records never change.
 */
export interface Question<Answer> {
  /** Unique among all questions. */
  readonly name: string;
  readonly schema: z.ZodType<Answer>;
  readonly answer: (world: World, request: DockerRequest, input: unknown) => Iterable<Answer>;
}

export interface EngineAnswer {
  readonly status: number;
  readonly body: unknown;
}

export interface EngineVersion {
  /** The minor numbers of the API versions that the engine speaks. */
  readonly oldest: number;
  readonly newest: number;
  /** The other fields of its answer to `/version`. */
  readonly about: Readonly<Record<string, unknown>>;
}

/** What the node with the client's connection can tell without a manager. */
export interface AskedNode {
  readonly members: readonly {
    readonly id: string;
    readonly addresses: readonly string[];
    readonly isWorker?: true | undefined;
  }[];
  /** Null if no engine has answered yet. */
  engineVersion(): Promise<EngineVersion | null>;
  /** Asks a registry, for a few seconds at most. `auth` is X-Registry-Auth. Throws OrchError. */
  describeImage(image: string, auth: string): Promise<EngineAnswer>;
  /** Asks a member which containers of services run in its engine. Rejects if it cannot tell. */
  containersOn(node: string): Promise<readonly unknown[]>;
}

export interface DockerCall {
  readonly node: AskedNode;
  readonly request: DockerRequest;
  /** The parsed JSON, or null if the request has no body. */
  readonly body: unknown;
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  /** Aborts when the client is gone. */
  readonly signal: AbortSignal;
  readonly cluster: Cluster;
  readonly backend: Backend;
  /** Returns all answers. Waits for a new manager if needed. Each call has its own time limit. */
  ask<Answer>(question: Question<Answer>, input?: unknown): Promise<readonly Answer[]>;
  /** The same for a question with exactly one answer. */
  askOne<Answer>(question: Question<Answer>, input?: unknown): Promise<Answer>;
  /**
   * Sends the client's request to the node's engine, or a GET of `path` with its query and without
   * a version. Returns null if the node has no engine that answers.
   */
  engine(path?: string): Promise<EngineAnswer | null>;
  /** Yields the JSON lines of a GET from the node's engine. Ends when the engine is gone. */
  engineLines(path: string): AsyncIterable<unknown>;
}

export type Reply =
  | { readonly kind: "json"; readonly status: number; readonly body: unknown }
  | { readonly kind: "empty"; readonly status: number }
  /** The status 200 is sent at once. The server takes pieces only as fast as the client reads. */
  | {
      readonly kind: "stream";
      readonly contentType: string;
      readonly pieces: AsyncIterable<Uint8Array | string>;
    }
  /** The node's own engine answers the request. */
  | { readonly kind: "pass" };

export interface Endpoint {
  readonly method: "GET" | "POST" | "PUT" | "DELETE";
  /** Without the version, such as `/services/{id}/update`. `{id...}` may contain slashes. */
  readonly path: string;
  /** The questions that `run` asks. */
  readonly questions: readonly Question<unknown>[];
  /** May throw OrchError. See errors.ts. */
  readonly run: (call: DockerCall) => Promise<Reply>;
}

export function ok(body: unknown, status = 200): Reply {
  return { kind: "json", status, body };
}
