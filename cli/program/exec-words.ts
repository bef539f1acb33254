import type { Command } from "commander";

/**
 * Inserts `--` before the command of `orch exec TARGET COMMAND…` and of `orch task run`, so that
 * options such as `-t` in `ls -t` belong to the command and not to orch. Returns the words of other
 * commands unchanged.
 */
export function separateExec(program: Command, words: readonly string[]): readonly string[] {
  const first = operandAt(program, words, 0);
  const isTask = words[first] === "task";
  const at = isTask ? operandAt(program, words, first + 1) : first;
  const group = isTask ? childOf(program, "task") : program;
  const exec = words[at] === (isTask ? "run" : "exec") ? childOf(group, words[at]) : undefined;
  if (exec === undefined) return words;
  const target = operandAt(exec, words, at + 1);
  // In `orch task run app -e A=1 -- ls`, the options before `--` are those of orch.
  const last = isTask ? operandAt(exec, words, target + 1) : target + 1;
  const isSeparate = words.slice(at, last + 1).includes("--");
  return isSeparate || target + 1 >= words.length
    ? words
    : [...words.slice(0, target + 1), "--", ...words.slice(target + 1)];
}

function childOf(command: Command | undefined, name: string | undefined): Command | undefined {
  return command?.commands.find((child) => child.name() === name);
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
