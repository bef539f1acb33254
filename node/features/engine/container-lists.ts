import type { ListOutcome } from "../../../runtime/engine.ts";
import type { Engines } from "../../../runtime/engines.ts";
import type { NodeInput } from "../../core/effect.ts";
import { Repeated } from "../../../io/repeated.ts";

/**
 * The wait after a failed attempt to list the containers. It is short, because the node starts no
 * task before the first list.
 */
const LIST_RETRY_MS = 1_000;
/** How often the core gets a list. Only a list shows the containers that other nodes have left. */
const LIST_MS = 60_000;

interface Parts {
  readonly engines: Pick<Engines, "list">;
  readonly deliver: (input: NodeInput) => void;
  readonly log: (line: string) => void;
}

/** Gives the core the list of all containers, from the first call of `now` until `stop`. */
export class ContainerLists {
  readonly #parts: Parts;
  readonly #repeated: Repeated = new Repeated(() => this.#list());
  readonly #waiting: (() => void)[] = [];
  /** Whether a failure is left out of the log. Only the first of several failures is logged. */
  #isQuiet = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  now(): void {
    void this.#repeated.now();
  }

  /** Resolves when the core has received a list that was asked for after this call. */
  untilListed(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.now();
    });
  }

  stop(): void {
    this.#isQuiet = true;
    this.#repeated.stop();
  }

  /** Lists the containers once. Returns the wait before the next list. */
  async #list(): Promise<number> {
    const { engines, deliver, log } = this.#parts;
    const served = this.#waiting.length;
    const outcome = await new Promise<ListOutcome>((resolve) => engines.list(resolve));
    if (outcome.kind === "failed") {
      if (!this.#isQuiet) log(`${outcome.fault.message}. Trying again`);
      this.#isQuiet = true;
      return LIST_RETRY_MS;
    }
    this.#isQuiet = false;
    deliver({ ...outcome, kind: "engine-listed" });
    for (const resolve of this.#waiting.splice(0, served)) resolve();
    return LIST_MS;
  }
}
