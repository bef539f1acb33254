import { pause } from "../../io/waits.ts";
import type { ChannelOutput } from "../../lib/channel.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { momentMs } from "../../lib/moment.ts";
import type { TaskId } from "../../state/ids.ts";
import type { Owner } from "../owner.ts";
import type { Driver, LogLine, LogOptions, LogOrigin, TaskUsage } from "../engine.ts";
import type { MemoryMachine } from "./engine.ts";
import { instantly, MemoryEngine } from "./engine.ts";

/** How often a reader with `follow` looks for new lines. */
const FOLLOW_MS = 100;

/**
 * Runs the memory engine in real time. With `--driver memory`, users can try out a cluster without
 * running any real containers.
 */
export class MemoryDriver extends MemoryEngine implements Driver {
  readonly #machine: MemoryMachine;

  constructor(machine: MemoryMachine, owner: Owner) {
    super({
      machine,
      owner,
      now: () => Date.now(),
      after: (delayMs, run) => void setTimeout(run, delayMs).unref(),
      fate: instantly,
    });
    this.#machine = machine;
  }

  async *logs(task: TaskId, options: LogOptions): AsyncGenerator<LogLine, void, undefined> {
    let seen = new Set<object>();
    const sinceMs = options.since === null ? 0 : momentMs(options.since, Date.now());
    for (let first = true; ; first = false) {
      const container = this.#machine.containers.get(task);
      if (container === undefined || options.signal.aborted) return;
      const begin = first ? container.output.findIndex((line) => line.timeMs >= sinceMs) : 0;
      const lines = begin === -1 ? [] : container.output.slice(begin).filter((l) => !seen.has(l));
      const shown =
        first && options.tail !== null
          ? lines.slice(Math.max(0, lines.length - options.tail))
          : lines;
      seen = new Set(container.output);
      for (const line of shown) yield { stream: "stdout", timeMs: line.timeMs, text: line.text };
      if (!options.follow) return;
      await pause(FOLLOW_MS, options.signal);
    }
  }

  logOrigin(task: TaskId): Promise<LogOrigin | null> {
    const found = this.#machine.containers.get(task);
    if (found === undefined) return Promise.resolve(null);
    const { spec, status } = found;
    return Promise.resolve({
      slot: spec.slot,
      container: "memory",
      startedAtMs: status.startedAtMs,
      mayBeRotated: false,
    });
  }

  open(): AsyncIterable<ChannelOutput> {
    const message = "The memory driver only simulates tasks, so nothing can connect to them";
    throw new OrchError(fault("engine-refused", message, "Use the docker or process driver."));
  }

  measure(): Promise<readonly TaskUsage[]> {
    return Promise.resolve([]);
  }

  ping(): Promise<void> {
    return Promise.resolve();
  }

  close(): Promise<void> {
    this.detach();
    return Promise.resolve();
  }
}
