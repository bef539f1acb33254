import type { Command } from "commander";

/**
 * Inserts `--` before the command of `orch exec TARGET COMMAND…`, so that options such as `-t` in
 * `ls -t` belong to the command and not to orch. Returns the words of other commands unchanged.
 */
export function separateExec(program: Command, words: readonly string[]): readonly string[] {
  const exec = program.commands.find((command) => command.name() === "exec");
  const at = operandAt(program, words, 0);
  if (exec === undefined || words[at] !== "exec") return words;
  const target = operandAt(exec, words, at + 1);
  const isSeparate = words.slice(at, target + 2).includes("--");
  return isSeparate || target + 1 >= words.length
    ? words
    : [...words.slice(0, target + 1), "--", ...words.slice(target + 1)];
}

/**
 * The index of the first word that is neither an option nor an option's value. The search starts at
 * `from`.
 */
function operandAt(command: Command, words: readonly string[], from: number): number {
  let at = from;
  while (words[at]?.startsWith("-") === true && words[at] !== "--")
    at += takesNext(command, words[at] ?? "") ? 2 : 1;
  return at;
}

/** Whether the next word is the value of this option. `-it` stands for several options. */
function takesNext(command: Command, word: string): boolean {
  if (word.startsWith("--")) return takesValue(command, word);
  const letters = word.slice(1).split("");
  const first = letters.findIndex((letter) => takesValue(command, `-${letter}`));
  return first !== -1 && first === letters.length - 1;
}

function takesValue(command: Command, flag: string): boolean {
  const isIt = (names: { long?: string; short?: string }): boolean =>
    names.long === flag || names.short === flag;
  for (let owner: Command | null = command; owner !== null; owner = owner.parent) {
    const option = owner.options.find(isIt);
    if (option !== undefined) return option.required;
  }
  return false;
}
