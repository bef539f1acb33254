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

export function counted(count: number, thing: string): string {
  return `${count} ${thing}${count === 1 ? "" : "s"}`;
}
