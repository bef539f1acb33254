import { type Command, Help, Option } from "commander";

export interface Candidate {
  readonly word: string;
  readonly description: string;
}

/** Returns the help of a command that the node's program parses, or null for any other command. */
export type NodeHelp = (path: readonly string[]) => string | null;

/**
 * What may stand in the place of the last of `words`, which come after `orch` on a command line.
 * The result is empty where the user is free, as for the name of a file.
 */
export function candidates(
  program: Command,
  words: readonly string[],
  nodeHelp: NodeHelp,
): readonly Candidate[] {
  const path: string[] = [];
  let command = program;
  let options = optionsOf(program);
  let awaited: Option | undefined;
  let position = 0;
  for (const word of words.slice(0, -1)) {
    if (word === "--") return [];
    const child = command.commands.find((each) => [each.name(), ...each.aliases()].includes(word));
    // bash makes three words of `--name=value`.
    if (awaited !== undefined) awaited = word === "=" ? awaited : undefined;
    else if (word.startsWith("-"))
      awaited = options.find((each) => each.required && [each.long, each.short].includes(word));
    else if (child === undefined) position += 1;
    else {
      command = child;
      path.push(child.name());
      const help = nodeHelp(path);
      options = help === null ? optionsOf(child) : optionsInHelp(help);
    }
  }
  const current = words.at(-1) ?? "";
  const offered = (): readonly Candidate[] => {
    if (awaited !== undefined) return choices(awaited.argChoices);
    if (current.startsWith("-"))
      return options.map(({ long, description }) => ({ word: long ?? "", description }));
    return [...commandsOf(command), ...choices(command.registeredArguments[position]?.argChoices)];
  };
  return offered().filter(({ word }) => word.startsWith(current));
}

function choices(words: readonly string[] = []): readonly Candidate[] {
  return words.map((word) => ({ word, description: "" }));
}

function commandsOf(command: Command): readonly Candidate[] {
  return new Help()
    .visibleCommands(command)
    .map((each) => ({ word: each.name(), description: each.summary() || each.description() }));
}

/** The options of a command, followed by the global ones that it does not have itself. */
function optionsOf(command: Command): readonly Option[] {
  const own = new Help().visibleOptions(command);
  const inherited = command.parent === null ? [] : optionsOf(command.parent);
  return [...own, ...inherited.filter(({ long }) => !own.some((each) => each.long === long))];
}

/** Reads the options from a help text of commander, which wraps long descriptions. */
function optionsInHelp(help: string): readonly Option[] {
  const rows = help.replaceAll(/\n {3,}/g, " ").matchAll(/^ {2}(-.*?) {2,}(.*)$/gm);
  return [...rows].map(([, flags = "", description]) => new Option(flags, description));
}
