import { shellWord } from "../ssh/target.ts";

/** Writes a command of orch, which reaches the same cluster as the page. */
export type Orch = (...words: readonly string[]) => string;

/** `start` is the program with its flags. A word stays one word in a shell. */
export function orchWith(start: readonly string[]): Orch {
  return (...words) =>
    [...start, ...words]
      .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : shellWord(word)))
      .join(" ");
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Other first words may be names, which keep their spelling. */
const PLAIN_WORD = /^(?:the|no|slot|task|run|may|waits|updating|rolling|rolled)(?= )/;

/** The cluster's messages are often parts of a sentence. Empty parts are left out. */
export function sentences(...parts: readonly (string | null)[]): string {
  return parts
    .flatMap((part) => part || [])
    .map((part) => part.replace(PLAIN_WORD, (word) => word.charAt(0).toUpperCase() + word.slice(1)))
    .map((part) => (part.endsWith(".") ? part : `${part}.`))
    .join(" ");
}
