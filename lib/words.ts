/** Joins names for a sentence, as in "a", "a and b" and "a, b and c". */
export function listInWords(names: readonly string[]): string {
  const last = names.at(-1) ?? "";
  return names.length < 2 ? last : `${names.slice(0, -1).join(", ")} and ${last}`;
}

const MAX_NAMED = 5;

/** Like `listInWords`, but a long list ends with a count, as in "a, b, c, d, e and 7 more". */
export function someInWords(names: readonly string[]): string {
  const more = names.length - MAX_NAMED;
  return listInWords(more > 0 ? [...names.slice(0, MAX_NAMED), `${more} more`] : names);
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Other first words may be names, which keep their spelling. */
const PLAIN_WORD = /^(?:the|no|slot|task|run|may|version|waits|updating|rolling|rolled)(?= )/;

/** The cluster's messages are often parts of a sentence. Empty parts are left out. */
export function sentences(...parts: readonly (string | null)[]): string {
  return parts
    .flatMap((part) => part || [])
    .map((part) => part.replace(PLAIN_WORD, (word) => word.charAt(0).toUpperCase() + word.slice(1)))
    .map((part) => (part.endsWith(".") ? part : `${part}.`))
    .join(" ");
}

/** What a diff has in place of a value that may be a password. */
export const HIDDEN_VALUE = "(hidden)";
