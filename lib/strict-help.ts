/** The part of a command of commander that is needed here. */
interface HelpedCommand {
  /** The words after the command's name, without the options that it knows. */
  readonly args: readonly string[];
  readonly commands: readonly { name(): string }[];
  error(message: string, options: { code: string }): never;
}

/**
 * A listener for `beforeAllHelp`. Commander shows the help and exits with 0 if `-h` is anywhere in
 * a wrong command line, even after `--`. A script would take that for a success.
 */
export function refuseWrongWords({ command }: { readonly command: HelpedCommand }): void {
  const end = command.args.indexOf("--");
  const words = command.args
    .slice(0, end === -1 ? undefined : end)
    .filter((word) => word !== "-h" && word !== "--help");
  const option = words.find((word) => /^-\D/.test(word));
  const [first] = words;
  const isUnknown =
    command.commands.length > 0 && !command.commands.some((each) => each.name() === first);
  if (first !== undefined && first !== option && isUnknown)
    command.error(`error: unknown command '${first}'`, { code: "commander.unknownCommand" });
  if (option !== undefined)
    command.error(`error: unknown option '${option}'`, { code: "commander.unknownOption" });
}
