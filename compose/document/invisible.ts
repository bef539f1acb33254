/** Characters that look like a space or like nothing. They come with text from web pages. */

const INVISIBLE = "[\\u00A0\\u00AD\\u2000-\\u200B\\u200E\\u200F\\u202F\\u2060\\u3000\\uFEFF]";

/** Where YAML expects a space: in the indentation, around a colon, after a dash, or at the end. */
const MISPLACED = new RegExp(`(?<=^|[\\n ]|:|(?:^|[\\n ])-)${INVISIBLE}|${INVISIBLE}$`);

export function hasInvisible(text: string): boolean {
  return new RegExp(INVISIBLE).test(text);
}

/** Returns the index of an invisible character that is not inside a word of `text`, or -1. */
export function misplacedIn(text: string): number {
  return text.search(MISPLACED);
}

/** Names an invisible character, such as `no-break space U+00A0`. */
export function invisibleName(character: string): string {
  const code = character.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0");
  return `${code === "00A0" ? "no-break space" : "invisible character"} U+${code}`;
}

/** Replaces invisible characters with their names, so that a message shows them. */
export function withVisible(text: string): string {
  return text.replaceAll(new RegExp(INVISIBLE, "g"), (each) => `<${invisibleName(each)}>`);
}
