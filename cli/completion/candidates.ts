import { type Command, Help, Option } from "commander";
import { kindsOf, type NameKind } from "./kinds.ts";

export interface Candidate {
  readonly word: string;
  readonly description: string;
}

/** Returns the help of a command that the node's program parses, or null for any other command. */
export type NodeHelp = (path: readonly string[]) => string | null;

/** What may stand under the cursor. */
export interface Offer {
  readonly known: readonly Candidate[];
  /** The names that the cluster has to supply. */
  readonly kinds: readonly NameKind[];
  /** The values of the options on the line, by their long flags. */
  readonly values: ReadonlyMap<string, string>;
}

/**
 * What may stand in the place of the last of `words`, which come after `orch` on a command line.
 * The offer is empty where the user is free, as for the name of a file.
 */
export function candidates(program: Command, words: readonly string[], nodeHelp: NodeHelp): Offer {
  const path: string[] = [];
  const values = new Map<string, string>();
  let command = program;
  let options = optionsOf(program);
  let awaited: Option | undefined;
  let position = 0;
  for (const word of wholeWords(words.slice(0, -1))) {
    if (word === "--") return { known: [], kinds: [], values };
    const child = command.commands.find((each) => [each.name(), ...each.aliases()].includes(word));
    if (awaited?.optional === true && word.startsWith("-")) awaited = undefined;
    if (awaited !== undefined) {
      // bash makes three words of `--name=value`.
      if (word === "=") continue;
      values.set(awaited.long ?? "", word);
      awaited = undefined;
    } else if (word.startsWith("-"))
      awaited = options.find(
        (each) => (each.required || each.optional) && [each.long, each.short].includes(word),
      );
    // The arguments of `orch help` are commands.
    else if (child?.name() === "help") continue;
    else if (child === undefined) position += 1;
    else {
      command = child;
      path.push(child.name());
      const help = nodeHelp(path);
      options = help === null ? optionsOf(child) : optionsInHelp(help);
    }
  }
  const current = words.at(-1) ?? "";
  const offer = (all: readonly Candidate[], value = ""): Offer => ({
    known: all.filter(({ word }) => word.startsWith(current)),
    kinds: kindsOf(path.join(" "), value),
    values,
  });
  if (awaited !== undefined && (awaited.required || !current.startsWith("-")))
    return offer(choices(awaited.argChoices), /[<[](.*)[>\]]/.exec(awaited.flags)?.[1]);
  if (current.startsWith("-"))
    return offer(options.map(({ long, description }) => ({ word: long ?? "", description })));
  const last = command.registeredArguments.at(-1);
  const argument = command.registeredArguments[position] ?? (last?.variadic ? last : undefined);
  return offer([...commandsOf(command), ...choices(argument?.argChoices)], argument?.name());
}

/** Joins an address that bash has split at `:` and `@`, splits `--name=value`, and drops quotes. */
function wholeWords(words: readonly string[]): readonly string[] {
  if (words.length === 0) return [];
  return words
    .join("\n")
    .replaceAll(/\n([:@]+)\n/g, "$1")
    .replaceAll(/^(--[\w-]+)=/gm, "$1\n")
    .replaceAll(/^(["'])(.*)\1$/gm, "$2")
    .split("\n");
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
