import { type Argument, type Command, Help, type HelpConfiguration, type Option } from "commander";

/** What `orch --help` explains. It only names the other commands. */
const DAILY = "run plan ps logs exec status scale restart rollback down ui".split(" ");
const SCREEN_COLUMNS = 80;

/** The style of help texts: commands come before options, and `orch --help` fits on one screen. */
export function helpStyle(): HelpConfiguration {
  return {
    showGlobalOptions: true,
    // Use 60 to 100 columns, because longer lines and very narrow columns are hard to read.
    helpWidth: Math.min(Math.max(process.stdout.columns ?? 100, 60), 100),
    subcommandTerm,
    visibleCommands: (command) =>
      command.parent === null ? leaves(command) : [...command.commands],
    visibleGlobalOptions,
    formatHelp: (command, helper) =>
      command.parent === null ? shortHelp(command, helper) : fullHelp(command, helper),
  };
}

/** The help of a command with all its subcommands and options. */
export function fullHelp(command: Command, helper: Help = command.createHelp()): string {
  return commandsFirst(Help.prototype.formatHelp.call(helper, command, helper));
}

function shortHelp(program: Command, helper: Help): string {
  const daily = DAILY.flatMap((name) => program.commands.filter((each) => each.name() === name));
  const others = program.commands.filter((each) => !daily.includes(each));
  const groups = Map.groupBy(others, (each) => each.helpGroup());
  const table = (rows: readonly (readonly [string, string])[]): string[] => {
    const width = Math.max(...rows.map(([term]) => term.length));
    return rows.map(([term, text]) => helper.formatItem(term, width, text, helper));
  };
  helper.helpWidth = Math.min(helper.helpWidth ?? SCREEN_COLUMNS, SCREEN_COLUMNS);
  return [
    `Usage: ${helper.commandUsage(program)}`,
    program.description(),
    "",
    ...table(daily.map((each) => [subcommandTerm(each), helper.subcommandDescription(each)])),
    "",
    ...table([...groups].map(([name, all]) => [name, all.map((each) => each.name()).join(" ")])),
    "",
    "`orch help COMMAND` explains a command. `orch help --all` lists everything.\n",
  ].join("\n");
}

/** The first of `words`, up to one that names a command without subcommands or is unknown. */
export function commandPath(parent: Command, [word, ...rest]: readonly string[]): string[] {
  if (word === undefined || parent.commands.length === 0) return [];
  const child = parent.commands.find((each) => [each.name(), ...each.aliases()].includes(word));
  return child === undefined ? [word] : [word, ...commandPath(child, rest)];
}

function leaves(command: Command): Command[] {
  return command.commands.flatMap((child) => (child.commands.length > 0 ? leaves(child) : [child]));
}

/** The words that the user types, such as `node inspect <node>`, without options. */
function subcommandTerm(command: Command): string {
  const words = [command.name()];
  for (let above = command.parent; above !== null && above.parent !== null; above = above.parent) {
    words.unshift(above.name());
  }
  return [...words, ...command.registeredArguments.map(argumentTerm)].join(" ");
}

/**
 * Formats an argument, without `...` even if it is variadic. Only `orch run` has a variadic
 * argument, which takes several words only after `--`.
 */
function argumentTerm(argument: Argument): string {
  return argument.required ? `<${argument.name()}>` : `[${argument.name()}]`;
}

/** The options of the parent commands, without `--version`, which works only after `orch`. */
function visibleGlobalOptions(command: Command): Option[] {
  const found: Option[] = [];
  for (let above = command.parent; above !== null; above = above.parent) {
    found.push(...above.options.filter((option) => !option.hidden && option.long !== "--version"));
  }
  return found;
}

function isOptions(section: string): boolean {
  return /^(Global )?Options:/.test(section);
}

/** Moves the options after the commands, because newcomers look for commands first. */
function commandsFirst(help: string): string {
  const sections = help.trimEnd().split("\n\n");
  return `${[...sections.filter((section) => !isOptions(section)), ...sections.filter(isOptions)].join("\n\n")}\n`;
}
