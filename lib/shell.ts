/** Quotes a text as one word for a shell. */
export function shellWord(text: string): string {
  // Within single quotes, fish gives `\` a meaning, and csh gives one to `!`.
  return `'${text.replaceAll(/['\\!]/g, String.raw`'\$&'`)}'`;
}
