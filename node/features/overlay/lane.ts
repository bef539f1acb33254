import { messageOf } from "../../../lib/errors.ts";
import type { Changed } from "../../../state/overlay/directory.ts";

/** If more changes wait, the part gets all rows instead. */
const MAX_WAITING = 100;

interface Part {
  /** Null means that the part must take all rows. */
  readonly sync: (changed: Changed | null) => Promise<void>;
  readonly repair: () => Promise<void>;
  /** Called when the part begins to fail, and with null when it works again. */
  readonly onError: (error: string | null) => void;
}

/** Runs the work of one part of the data plane, one piece after the other. No call throws. */
export class Lane {
  /** Why the part does not have the rows. */
  error: string | null = null;
  /** Resolves when the part has taken all changes so far, or has failed. */
  synced: Promise<void> = Promise.resolve();
  readonly #part: Part;
  #last: Promise<void> = Promise.resolve();
  #waiting: Changed[] = [];
  #repairing: Promise<void> | null = null;
  #needsAll = true;

  constructor(part: Part) {
    this.#part = part;
  }

  /** The changes that arrive while the part is busy reach it together. */
  sync(changed: Changed): Promise<void> {
    if (this.#waiting.length === 0) this.synced = this.run(() => this.#catchUp());
    if (this.#waiting.length < MAX_WAITING) this.#waiting.push(changed);
    else this.#needsAll = true;
    return this.synced;
  }

  repair(): Promise<void> {
    this.#repairing ??= this.run(this.#part.repair).finally(() => (this.#repairing = null));
    return this.#repairing;
  }

  /** Runs `work` after all earlier work. If it fails, the part gets all rows next time. */
  run(work: () => Promise<void> | void): Promise<void> {
    this.#last = this.#last.then(work).catch((error: unknown) => {
      this.#needsAll = true;
      this.#note(messageOf(error));
    });
    return this.#last;
  }

  async #catchUp(): Promise<void> {
    const [all, needsAll] = [this.#waiting, this.#needsAll];
    this.#waiting = [];
    this.#needsAll = false;
    const changed = {
      peers: all.flatMap(({ peers }) => peers),
      services: all.flatMap(({ services }) => services),
      endpoints: all.flatMap(({ endpoints }) => endpoints),
    };
    await this.#part.sync(needsAll ? null : changed);
    this.#note(null);
  }

  #note(error: string | null): void {
    const isNews = (error === null) !== (this.error === null);
    this.error = error;
    if (isNews) this.#part.onError(error);
  }
}
