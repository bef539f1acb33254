import { type Argument, type Command, Help, type HelpConfiguration, type Option } from "commander";

/**
 * The style of help texts: commands come before options, and `orch --help` lists all subcommands.
 */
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
      commandsFirst(Help.prototype.formatHelp.call(helper, command, helper)),
  };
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
