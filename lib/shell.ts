/** Quotes a text as one word for a shell. */
export function shellWord(text: string): string {
  // Within single quotes, fish gives `\` a meaning, and csh gives one to `!`.
  return `'${text.replaceAll(/['\\!]/g, String.raw`'\$&'`)}'`;
}

/** Writes a command for people. A word stays one word in a shell. */
export function shellLine(words: readonly string[]): string {
  return words.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : shellWord(word))).join(" ");
}
