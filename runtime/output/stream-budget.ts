import { Turns } from "../../io/parallel.ts";

/*
 * A node may open only 128 streams to a peer, and all its streams may pass through one relay. So
 * only the first readers keep a stream open. Others take turns.
 */

const OPEN_STREAMS = 100;
const TURNS = 6;

/** The streams that all clients of one node share. */
export class StreamBudget {
  #open = 0;
  readonly #turns: Turns = new Turns(TURNS);

  /** Returns the function that gives the stream back, or null if none is free. */
  keepOpen(): (() => void) | null {
    if (this.#open >= OPEN_STREAMS) return null;
    this.#open += 1;
    return () => {
      this.#open -= 1;
    };
  }

  /** Waits for a turn. Returns the function that ends it. */
  turn(): Promise<() => void> {
    return this.#turns.take();
  }
}
