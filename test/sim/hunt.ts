import { text as readText } from "node:stream/consumers";
import type { SimOptions } from "./options.ts";
import { Violation } from "./violation.ts";
import { SimWorld } from "./world.ts";

/**
 * Reads the options of some runs as JSON from stdin, runs them until one violates an invariant, and
 * prints a `Catch` as JSON. `planting.ts` runs it in copies of the sources that contain a bug.
 */

export interface Catch {
  /** How many seeds were run, including the one that violated an invariant; null if no seed did. */
  readonly seeds: number | null;
  /** The invariant or assertion that was violated. */
  readonly by: string;
  readonly text: string;
}

function hunt(runs: readonly SimOptions[]): Catch {
  for (const [at, options] of runs.entries()) {
    try {
      new SimWorld(options, null).run();
    } catch (error) {
      // A planted bug that uses a name which the code no longer has was not found, but is broken.
      if (error instanceof ReferenceError) throw error;
      const { message } = error instanceof Error ? error : new Error(String(error));
      const text = `seed ${options.seed}: ${message.split("\n")[0] ?? ""}`;
      const by = error instanceof Violation ? error.invariant : "an assertion of the core";
      return { seeds: at + 1, by, text };
    }
  }
  return { seeds: null, by: "", text: `${runs.length} seeds hold` };
}

process.stdout.write(`${JSON.stringify(hunt(JSON.parse(await readText(process.stdin))))}\n`);
