import { setTimeout as delay } from "node:timers/promises";
import { backoffMs } from "../../../lib/backoff.ts";
import { faultOf } from "../../../lib/errors.ts";
import { mapSealed, sealedIn } from "../../../state/keys.ts";
import type { Request, Response } from "../../core/request.ts";

/** A request may take this long between sealing and writing, for example to ask registries. */
const KEEP_MS = 300_000;
const MAX_CHARACTERS = 16 * 1024 * 1024;
const RETRY_MS = { first: 50, longest: 1_000 } as const;

export type Send = (request: Request, timeoutMs: number) => Promise<Response>;
type Seal = (name: string, content: Uint8Array) => Promise<string>;

/**
 * Remembers what this node has sealed until it is written. If the cluster changes its key in
 * between, it refuses the write, and this seals the values again.
 */
export class RecentSeals {
  readonly #seal: Seal;
  readonly #plain = new Map<string, { name: string; content: Uint8Array; timer: NodeJS.Timeout }>();
  #characters = 0;

  constructor(seal: Seal) {
    this.#seal = seal;
  }

  async seal(name: string, content: Uint8Array): Promise<string> {
    const sealed = await this.#seal(name, content);
    this.#forget(sealed);
    const timer = setTimeout(() => this.#forget(sealed), KEEP_MS).unref();
    this.#plain.set(sealed, { name, content, timer });
    this.#characters += sealed.length;
    for (const oldest of this.#plain.keys()) {
      if (this.#characters <= MAX_CHARACTERS) break;
      this.#forget(oldest);
    }
    return sealed;
  }

  #forget(sealed: string): void {
    clearTimeout(this.#plain.get(sealed)?.timer);
    if (this.#plain.delete(sealed)) this.#characters -= sealed.length;
  }

  /** Sends a request, and repeats it while the cluster refuses the key of its sealed values. */
  send(request: Request, timeoutMs: number, send: Send): Promise<Response> {
    const values = this.#plain.size === 0 ? [] : sealedOf(request);
    return values.length === 0
      ? send(request, timeoutMs)
      : this.#repeat(request, values, timeoutMs, send);
  }

  async #repeat(
    request: Request,
    values: readonly string[],
    timeoutMs: number,
    send: Send,
  ): Promise<Response> {
    const deadlineMs = performance.now() + timeoutMs;
    const known = values.map((sealed) => [sealed, this.#plain.get(sealed)] as const);
    let response = await send(request, timeoutMs);
    for (let tries = 0; isKeyRefusal(response); tries++) {
      const waitMs = backoffMs(RETRY_MS.first, tries, RETRY_MS.longest);
      if (performance.now() + 2 * waitMs >= deadlineMs) return response;
      await delay(waitMs);
      const fresh = new Map<string, string>();
      try {
        for (const [sealed, plain] of known)
          if (plain !== undefined) fresh.set(sealed, await this.#seal(plain.name, plain.content));
      } catch (error) {
        return { kind: "refused", fault: faultOf(error) };
      }
      const leftMs = Math.max(1, Math.ceil(deadlineMs - performance.now()));
      response = await send(withSealed(request, fresh), leftMs);
    }
    if (request.kind === "write") for (const sealed of values) this.#forget(sealed);
    return response;
  }
}

function isKeyRefusal(response: Response): boolean {
  return response.kind === "refused" && response.fault.details["isKeyChanging"] === true;
}

function sealedOf(request: Request): readonly string[] {
  if (request.kind === "write") return sealedIn(request.command);
  const isPlan = request.kind === "read" && request.query.kind === "job-plan";
  return isPlan ? sealedIn(request.query.command) : [];
}

function withSealed(request: Request, fresh: ReadonlyMap<string, string>): Request {
  const change = (sealed: string): string => fresh.get(sealed) ?? sealed;
  if (request.kind === "write") return { ...request, command: mapSealed(request.command, change) };
  if (request.kind !== "read" || request.query.kind !== "job-plan") return request;
  const command = mapSealed(request.query.command, change);
  return { ...request, query: { ...request.query, command } };
}
