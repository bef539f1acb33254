/** A line of output, with the task or other source that it comes from. */
export interface SourceLine<Source> {
  readonly source: Source;
  readonly stream: "stdout" | "stderr";
  /** The time in ISO 8601 and UTC. */
  readonly time: string;
  readonly text: string;
}

/**
 * Merges streams whose lines are sorted by time into one sorted stream. It reads one line of each
 * stream ahead. Lines with the same time come in the order of the streams.
 */
export async function* mergeByTime<Source>(
  streams: readonly AsyncIterator<SourceLine<Source>, void>[],
): AsyncGenerator<SourceLine<Source>> {
  const heads = await Promise.all(
    streams.map(async (stream) => ({ stream, line: await nextLine(stream) })),
  );
  for (;;) {
    let first: { readonly head: (typeof heads)[number]; readonly line: SourceLine<Source> } | null =
      null;
    for (const head of heads) {
      const { line } = head;
      if (line !== null && (first === null || line.time < first.line.time)) first = { head, line };
    }
    if (first === null) return;
    yield first.line;
    first.head.line = await nextLine(first.head.stream);
  }
}

async function nextLine<Source>(
  stream: AsyncIterator<SourceLine<Source>, void>,
): Promise<SourceLine<Source> | null> {
  const next = await stream.next();
  return next.done === true ? null : next.value;
}

/**
 * Remembers where to resume a stream of lines after its connection broke. The new stream begins at
 * the first line whose time is `since` or later. It therefore repeats some lines, which `accept`
 * skips. If the clock of the task's node was set back, repeated lines may have times after `since`.
 */
export class ResumePoint {
  #time: string | null = null;
  #latest = "";
  #count = 0;
  #skip = 0;

  /** The time to continue from; null before the first line. */
  get since(): string | null {
    return this.#time;
  }

  /** Prepares `accept` for a new stream. Must be called before the stream is opened again. */
  restart(): void {
    this.#skip = this.#count;
  }

  /** Returns whether a line is new. Must be called once for each line, in order. */
  accept(time: string): boolean {
    if (time === this.#time && this.#skip > 0) {
      this.#skip -= 1;
      return false;
    }
    if (this.#skip > 0 && time <= this.#latest) return false;
    this.#skip = 0;
    this.#count = time === this.#time ? this.#count + 1 : 1;
    this.#time = time;
    if (time > this.#latest) this.#latest = time;
    return true;
  }
}
