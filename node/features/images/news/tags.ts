/* Compares the tags of an image. */

const NUMBER = /\d+/g;

/** Two tags have the same form if only their numbers differ, as in `v1.2-alpine`. */
function formOf(tag: string): string {
  return tag.replaceAll(NUMBER, "\0");
}

function majorOf(tag: string): string {
  return /\d+/.exec(tag)?.[0] ?? "";
}

function compare(a: string, b: string): number {
  const [first, second] = [a, b].map((tag) => tag.match(NUMBER)?.map(Number) ?? []);
  return first?.map((number, at) => number - (second?.[at] ?? 0)).find((gap) => gap !== 0) ?? 0;
}

/** Whether a tag can have a newer version. The hash of a commit has none. */
export function isVersion(tag: string): boolean {
  return /\d/.test(tag) && !/(?:^|[^a-z\d])(?=\d*[a-f])[a-f\d]{7,}(?:$|[^a-z\d])/.test(tag);
}

/** Returns the newest later tag with the same first number, if that differs, and the newest one. */
export function newerTags(own: string, all: readonly string[]): readonly string[] {
  const later = all
    .filter((tag) => formOf(tag) === formOf(own) && compare(tag, own) > 0)
    // A date such as 20240101 is no later version of 3.
    .filter((tag) => majorOf(tag).length <= majorOf(own).length + 1)
    .toSorted(compare);
  const chosen = [later.findLast((tag) => majorOf(tag) === majorOf(own)), later.at(-1)];
  return [...new Set(chosen.filter((tag) => tag !== undefined))];
}
