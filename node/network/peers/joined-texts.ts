/** Reading ahead stops at this many characters. */
const MOST_CHARACTERS = 256 * 1024;

/**
 * Joins the texts that a source yields within one turn of the event loop, or while the reader is
 * busy. One write for each line of output would cost far more than the line itself. If the source
 * fails, its earlier texts are yielded before its error is thrown.
 */
export async function* joinedTexts<T>(
  source: AsyncIterable<T> | Iterable<T>,
  textOf: (item: T) => string,
): AsyncGenerator<string> {
  const ahead = { text: "", isOver: false };
  let filled = Promise.withResolvers<void>();
  let taken = Promise.withResolvers<void>();
  const read = async (): Promise<void> => {
    for await (const item of source) {
      if (ahead.text === "") setImmediate(filled.resolve);
      ahead.text += textOf(item);
      if (ahead.text.length >= MOST_CHARACTERS) await taken.promise;
      if (ahead.isOver) return;
    }
  };
  const end = (): void => {
    ahead.isOver = true;
    filled.resolve();
    taken.resolve();
  };
  const reading = read();
  reading.then(end, end);
  try {
    while (!ahead.isOver || ahead.text !== "") {
      await filled.promise;
      const { text } = ahead;
      ahead.text = "";
      taken.resolve();
      filled = Promise.withResolvers();
      taken = Promise.withResolvers();
      if (text !== "") yield text;
    }
    await reading;
  } finally {
    end();
  }
}
