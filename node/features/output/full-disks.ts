import { join } from "node:path";
import { z } from "zod";
import { readJsonFile, replaceFile } from "../../../io/files.ts";
import { orNull } from "../../../lib/errors.ts";

/** The disks are measured every 5 s, so a period may be this much longer at each end. */
const MARGIN_MS = 10_000;
const MAX_PERIODS = 50;

const periodsSchema = z.array(z.object({ fromMs: z.number(), untilMs: z.number() }));

/** Remembers when a disk of this machine was full. What tasks print then is dropped unnoticed. */
export class FullDisks {
  readonly #path: string;
  #periods: z.infer<typeof periodsSchema>;
  #isSaved = true;

  constructor(dataDir: string) {
    this.#path = join(dataDir, "full-disks.json");
    this.#periods = orNull(() => readJsonFile(this.#path, periodsSchema)) ?? [];
  }

  /** Call this after each measurement. Never throws. */
  async note(isFull: boolean, dateMs: number): Promise<void> {
    if (isFull) {
      const last = this.#periods.at(-1);
      const goesOn = last !== undefined && last.untilMs >= dateMs - MARGIN_MS;
      const fromMs = goesOn ? last.fromMs : dateMs - MARGIN_MS;
      const earlier = this.#periods.slice(1 - MAX_PERIODS, goesOn ? -1 : undefined);
      this.#periods = [...earlier, { fromMs, untilMs: dateMs + MARGIN_MS }];
    }
    if (!isFull && this.#isSaved) return;
    const saving = replaceFile(this.#path, JSON.stringify(this.#periods));
    this.#isSaved = await saving.then(
      () => true,
      () => false,
    );
  }

  /** When a disk last became full, of the periods that touch this range. Null if none does. */
  lastIn(sinceMs: number, untilMs: number): number | null {
    const last = this.#periods.findLast((each) => each.untilMs > sinceMs && each.fromMs < untilMs);
    return last === undefined ? null : last.fromMs + MARGIN_MS;
  }
}
