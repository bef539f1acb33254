import type { View } from "../../contract/page.ts";
import { faultOf } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import type { Orch } from "../output/command-line.ts";
import { harmlessText, lossGroups, lossHeadline, unjudgedText } from "../what-if.ts";

const READ_MS = 30_000;
/** An open page takes at most a tenth of the manager's time. */
const REST = { leastMs: 3_000, factor: 9 } as const;

/** Asks what the loss of each node would mean, once for all pages. */
export class WhatIfWatch {
  readonly #client: Client;
  readonly #orch: Orch;
  #view: Promise<View> | null = null;
  #dueMs = 0;

  constructor(client: Client, orch: Orch) {
    this.#client = client;
    this.#orch = orch;
  }

  view(): Promise<View> {
    if (this.#view === null || performance.now() >= this.#dueMs) this.#view = this.#read();
    return this.#view;
  }

  async #read(): Promise<View> {
    const beganMs = performance.now();
    this.#dueMs = Infinity;
    try {
      const answer = await this.#client.get("/v1/what-if", {}, READ_MS);
      const nowMs = performance.now();
      this.#dueMs = nowMs + Math.max(REST.leastMs, REST.factor * (nowMs - beganMs));
      return {
        kind: "what-if",
        at: new Date(this.#client.dateMs).toISOString(),
        headline: lossHeadline(answer),
        groups: lossGroups(answer, this.#orch),
        snippets: answer.snippets,
        notes: [harmlessText(answer), unjudgedText(answer)].flatMap((each) => each ?? []),
      };
    } catch (error) {
      this.#dueMs = performance.now() + REST.leastMs;
      return { kind: "fault", fault: faultOf(error) };
    }
  }
}
