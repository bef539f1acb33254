import type { Command, CommanderError } from "commander";
import { fault, type Fault } from "../../lib/errors.ts";
import { suggest } from "../../lib/suggest.ts";

/** Maps the command names of other tools to the matching `orch` commands. */
const OTHER_TOOLS: Readonly<Record<string, string>> = {
  delete: "stop",
  deploy: "run",
  kill: "stop",
  list: "ps",
  ls: "ps",
  remove: "stop",
  rm: "stop",
  top: "node ls",
};

/** The names that other tools use for the subcommands `ls` and `rm`, as in `docker node ls`. */
const OTHER_NAMES: Readonly<Record<string, string>> = {
  delete: "rm",
  list: "ls",
  remove: "rm",
};

const RUN_AGAIN = "edit its Compose file and run `orch run FILE` again";

/** How to change a job. Other tools have commands for this, but `orch` has none. */
const CHANGES: Readonly<Record<string, string>> = {
  update: `To change a job, ${RUN_AGAIN}.`,
};

function orDocker(command: string, hint: string): string {
  return `${hint} \`docker ${command}\` works too, with DOCKER_HOST=unix:///run/orch/docker.sock.`;
}

/** What to do instead of a command that `orch` does not have, by the command's group. */
const INSTEAD: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  orch: {
    ...CHANGES,
    pull: "Each node pulls the images that it needs. To update a job to the newest images of its tags, use `orch run --pull`.",
    push: "`orch run` sends the images that only this machine has, so you need no registry. To fill one, use `docker push`.",
    stack: orDocker(
      "stack",
      "A stack is called a job here. `orch run FILE --name JOB` deploys one, and `orch job ls` lists them.",
    ),
    rm: `Did you mean \`orch job rm\`, \`orch volume rm\`, \`orch config rm\` or \`orch node rm\`? To remove one service of a job, ${RUN_AGAIN}.`,
  },
  job: CHANGES,
  service: {
    update: orDocker("service update", `To change a job, ${RUN_AGAIN}.`),
    create: orDocker("service create", "Use `orch run FILE` or `orch run --image IMAGE`."),
  },
  network: {
    create: orDocker(
      "network create -d overlay",
      "You need not create a network. In the overlay, it exists as soon as a job names it, also with `external: true`.",
    ),
    rm: "You need not remove a network. It ends with the last job that names it. If `docker network create` made it, use `docker network rm`.",
  },
  node: {
    update:
      "Use `orch node drain`, `cordon` or `uncordon` for the availability of a node, and `orch node label` for its labels.",
  },
};

/** Turns an error of commander about the command line into a fault whose hint says what to type. */
export function usageFault(root: Command, words: readonly string[], error: CommanderError): Fault {
  const [sentence = ""] = error.message.replace(/^error: /, "").split("\n");
  const message = `${sentence.charAt(0).toUpperCase()}${sentence.slice(1)}`.replace(/\.$/, "");
  const [, wrong = ""] = /'([^' ]+)'/.exec(sentence) ?? [];
  const isUnknown = error.code === "commander.unknownCommand";
  // The words after an unknown command are its arguments, even if one is the name of a command.
  const end = isUnknown ? words.indexOf(wrong) : -1;
  const command = commandOf(root, end === -1 ? words : words.slice(0, end));
  const instead = isUnknown ? lookUp(INSTEAD[command.name()] ?? {}, wrong) : null;
  if (instead !== null) return fault("usage", message, instead);
  const meant = isUnknown
    ? commandsLike(root, command, wrong)
    : error.code === "commander.unknownOption"
      ? optionsLike(command, wrong)
      : [];
  const quoted = meant.map((text) => `\`${text}\``);
  const [last = "", ...others] = quoted.toReversed();
  const list = others.length === 0 ? last : `${others.toReversed().join(", ")} or ${last}`;
  const parts = command.commands.length > 0 ? "commands" : "arguments";
  const help = `Run \`${pathOf(command)} --help\` to see the ${parts} and options.`;
  return fault("usage", message, quoted.length === 0 ? help : `Did you mean ${list}?`);
}

/** Returns the command that the words name. Ignores unknown words. */
function commandOf(root: Command, words: readonly string[]): Command {
  let command = root;
  for (const word of words) {
    if (word === "--") break;
    command =
      command.commands.find((child) => [child.name(), ...child.aliases()].includes(word)) ??
      command;
  }
  return command;
}

/** The command as the user types it: `orch node ls`. */
function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`;
}

function leavesOf(command: Command): readonly Command[] {
  return command.commands.length === 0 ? [command] : command.commands.flatMap(leavesOf);
}

/**
 * Returns the commands that the user may have meant by `word`. If `word` is a typo or a synonym of
 * a command in `group`, returns only that command. Otherwise returns the commands named `word` in
 * other groups. If the user named no group, these exact matches take precedence, and orch's
 * equivalent of another tool's `word` is added.
 */
function commandsLike(root: Command, group: Command, word: string): string[] {
  const names = group.commands.map((child) => child.name());
  const synonym = lookUp(OTHER_NAMES, word);
  const near = synonym !== null && names.includes(synonym) ? synonym : suggest(word, names);
  const named = leavesOf(root).filter((leaf) => leaf.name() === word);
  // `orch job stop` means `orch stop`, and not `orch node stop`.
  const onTop = group.name() === "job" ? named.filter(({ parent }) => parent === root) : [];
  const namesakes = onTop.length > 0 ? onTop : named;
  // A subcommand of exactly this name is a better guess than a similar command.
  const isBetter = group !== root || namesakes.length === 0;
  if (near !== null && isBetter) return [`${pathOf(group)} ${near}`];
  const elsewhere = group === root ? lookUp(OTHER_TOOLS, word) : null;
  return [...(elsewhere === null ? [] : [`orch ${elsewhere}`]), ...namesakes.map(pathOf)];
}

/** Ignores inherited properties such as `constructor`. */
function lookUp(table: Readonly<Record<string, string>>, word: string): string | null {
  return Object.hasOwn(table, word) ? (table[word] ?? null) : null;
}

/**
 * Returns the option with a similar name, if there is one. Considers the command's own options and
 * those that all commands share.
 */
function optionsLike(command: Command, flag: string): string[] {
  const names: string[] = [];
  for (let at: Command | null = command; at !== null; at = at.parent)
    names.push(...at.options.flatMap(({ long }) => long?.replace(/^--/, "") ?? []));
  const near = suggest(flag.replace(/^-+/, ""), names);
  return near === null ? [] : [`--${near}`];
}
