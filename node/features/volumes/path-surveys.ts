import { pause } from "../../../io/waits.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import type { Survey } from "../../../state/data/path-survey.ts";
import type { Part } from "../../../state/data/records.ts";
import { same } from "../../../state/equal.ts";

/** A survey is repeated after a thousand times as long as it took, so it costs next to nothing. */
const REPEAT = { leastMs: 60_000, mostMs: 86_400_000, factor: 1_000 } as const;
/** A path is missing until its first task has started, and an engine may be starting. */
const RETRY_MS = 5_000;

/** Keeps a recent survey of each absolute path that a watch asks about. */
export class PathSurveys {
  readonly #host: DataHost;
  readonly #onChange: () => void;
  readonly #paths = new Map<string, { readonly ended: AbortController; survey?: Survey }>();
  /** One at a time, so that a file system that hangs blocks only one thread. */
  #queue: Promise<unknown> = Promise.resolve();

  constructor(host: DataHost, onChange: () => void) {
    this.#host = host;
    this.#onChange = onChange;
  }

  /** Begins to survey the new ones among these parts, and forgets all others. */
  update(parts: readonly Part[]): void {
    for (const [id, { ended }] of this.#paths)
      if (!parts.some((part) => part.id === id) && this.#paths.delete(id)) ended.abort();
    for (const part of parts) if (!this.#paths.has(part.id)) void this.#repeat(part);
  }

  latest(part: Part | undefined): Survey | undefined {
    return part && this.#paths.get(part.id)?.survey;
  }

  async #repeat(part: Part): Promise<void> {
    const path: { ended: AbortController; survey?: Survey } = { ended: new AbortController() };
    this.#paths.set(part.id, path);
    const measure = async (): Promise<number> => {
      const { surveyPath } = await import("../../../runtime/data/survey.ts");
      const beganMs = performance.now();
      const survey = await surveyPath(this.#host, part);
      if (survey === null) return RETRY_MS;
      if (!same(survey, path.survey)) {
        path.survey = survey;
        this.#onChange();
      }
      const waitMs = REPEAT.factor * (performance.now() - beganMs);
      return Math.min(Math.max(waitMs, REPEAT.leastMs), REPEAT.mostMs);
    };
    while (!path.ended.signal.aborted) {
      const turn = this.#queue.then(measure).catch(() => RETRY_MS);
      this.#queue = turn;
      await pause(await turn, path.ended.signal, { ref: false });
    }
  }
}
