import { existsSync, fstatSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { isatty } from "node:tty";
import { Command, CommanderError, Option } from "commander";
import { ERRORS, type Fault, fault, faultOf, OrchError } from "../lib/errors.ts";
import { OLD_SETTINGS } from "../lib/old-names.ts";
import { plain, plainJson, plainLines } from "../lib/plain.ts";
import { refuseWrongWords } from "../lib/strict-help.ts";
import { suggest } from "../lib/suggest.ts";
import { asDoctor, tellProblems } from "./doctor/program.ts";
import { type Entrance, isRestart } from "./entry/entrance.ts";
import { startDetached, tellStarter } from "./machine/detach.ts";
import { nameNotice, newNameNotice } from "./machine/given-name.ts";
import { askToken } from "../runtime/local/prompt.ts";
import { orchVersion } from "./machine/version.ts";
import { isIgnorableNetworkError } from "./network/libp2p/ignorable-errors.ts";
import type { TakenOrder } from "./service/handover.ts";
import {
  hasSystemd,
  isService,
  isUnderAnyUnit,
  isUnderOwnUnit,
  systemctl,
  unitOf,
} from "./service/systemd.ts";
import { exitUnderUnit, ROOT_DATA_DIR } from "./service/unit.ts";
import { SETTINGS } from "./settings/flags.ts";
import { type NodeSettings, readSettings } from "./settings/settings.ts";
import type { StartMode } from "./entry/enter.ts";
import type { PreparedNode } from "./start.ts";

/**
 * The program that runs a node (`node/main.ts init|join|start|rejoin`) or recovers a data folder
 * (`recover`). The `orch` command replaces its own process with this program. The pid stays the
 * same, so that the signals of a supervisor reach the node.
 */

/** Set if this is the unit's process, and a command with `--service` waits for it. */
let order: TakenOrder | null = null;

function log(line: string): void {
  order?.report({ kind: "log", line });
  process.stderr.write(`${new Date().toISOString()} ${plain(line)}\n`);
}

function say(line: string): void {
  process.stderr.write(`${plain(line)}\n`);
}

function showFault({ code, message, hint, details }: Fault): void {
  process.stderr.write(`Error: ${plainLines(message)}\n`);
  if (hint !== "") process.stderr.write(`Hint: ${plain(hint)}\n`);
  if (code === "bug" && typeof details["stack"] === "string")
    process.stderr.write(`${details["stack"]}\n`);
}

function die(reason: Fault): never {
  if (process.argv[2] === "doctor" && process.argv.includes("--json"))
    process.stderr.write(`${plainJson(reason, 2)}\n`);
  else showFault(reason);
  order?.report({ kind: "failed", fault: reason });
  process.exit(isUnderOwnUnit() ? exitUnderUnit(reason.code) : ERRORS[reason.code].exit);
}

type Flags = Readonly<Record<string, readonly string[]>>;

function withSettings(command: Command): Command {
  for (const { flag, value, help, many } of SETTINGS) {
    const name = value === null ? `--${flag}` : `--${flag} <${value}>`;
    const option = new Option(name, help);
    if (many)
      option.argParser((word: string, before: string[] | undefined) => [...(before ?? []), word]);
    command.addOption(option);
  }
  for (const [flag, old] of Object.entries(OLD_SETTINGS)) {
    const key = new Option(`--${flag}`).attributeName();
    command.addOption(new Option(`--${old} <VALUE>`).hideHelp());
    command.on(`option:${old}`, (word) => command.setOptionValueWithSource(key, word, "cli"));
  }
  return command
    .option("--config <FILE>", "YAML file with settings of the same names (also ORCH_CONFIG)")
    .option("--detach", "run in the background, and return when the node is ready")
    .option("--service", "run as a systemd service that starts at every boot")
    .option("--no-service", "run without systemd, although this machine has the service")
    .hook("preAction", refuseUnfitService)
    .addHelpText(
      "after",
      "\nTo stop the node, press Ctrl-C or run `orch node stop`. Its tasks keep running.",
    );
}

/** The flags that were given, by name, with their values. */
function given(command: Command): Flags {
  const flags: Record<string, readonly string[]> = {};
  for (const { flag, value } of SETTINGS) {
    // Commander turns --no-x into x = false.
    const key = flag
      .replace(/^no-/, "")
      .replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
    if (command.getOptionValueSource(key) !== "cli") continue;
    const found: unknown = command.getOptionValue(key);
    if (value === null) flags[flag] = ["true"];
    else flags[flag] = Array.isArray(found) ? found.map(String) : [String(found)];
  }
  return flags;
}

function settingsOf(command: Command, hasRun: boolean): NodeSettings {
  const file = command.opts<{ config?: string }>().config ?? process.env["ORCH_CONFIG"] ?? null;
  return readSettings(given(command), process.env, file, hasRun);
}

async function hasLeft(command: Command): Promise<boolean> {
  const { wasRemoved } = await import("./recovery/removed.ts");
  return wasRemoved(settingsOf(command, false).dataDir);
}

async function joinKind(command: Command): Promise<"join" | "join-again" | "rejoin"> {
  if (await hasLeft(command)) return "rejoin";
  const { dataDir } = settingsOf(command, false);
  if (!existsSync(dataDir)) return "join";
  const { lastIdentity } = await import("./storage/disk.ts");
  return lastIdentity(dataDir) === null ? "join" : "join-again";
}

/** Runs before anything is created, and before anybody is asked for a token in vain. */
async function refuseUnfitService(command: Command): Promise<void> {
  const { service, detach } = command.opts<StartFlags>();
  if (service !== true) return;
  if (detach === true) {
    const hint = "Leave out --detach. A service always runs in the background.";
    throw new OrchError(fault("usage", "--service and --detach cannot be combined", hint));
  }
  const { refuseUnfit } = await import("./service/install.ts");
  await refuseUnfit(settingsOf(command, false));
}

interface StartFlags {
  readonly detach?: true;
  readonly service?: boolean;
}

/** Runs the node under systemd, in the background or in this process. */
async function run(asked: Entrance, command: Command): Promise<void> {
  const { detach, service } = command.opts<StartFlags>();
  if (isUnderOwnUnit() && asked.kind === "start") {
    order = await (await import("./service/handover.ts")).takeOrder();
    if (order !== null)
      return runHere(
        order.entrance,
        readSettings(order.flags, process.env, null, isRestart(order.entrance)),
      );
  }
  const settings = settingsOf(command, isRestart(asked));
  const tell = async (show: (line: string) => void): Promise<void> => {
    await tellName(asked, settings, "name" in given(command), show);
    const isNew = asked.kind === "init" || asked.kind === "join";
    if (isNew && !settings.ephemeral) await tellProblems(settings.dataDir, show);
  };
  if (isRestart(asked)) {
    // Check this first, because everything below creates files, even in a wrong folder.
    const { requireNode } = await import("./storage/data-dir.ts");
    requireNode(settings.dataDir);
  }
  const mayChoose =
    service === undefined && !settings.ephemeral && !isUnderAnyUnit() && !process.connected;
  // A node that is a service stays one, whichever command a hint has told the person to run.
  if (service === true || (mayChoose && isRestart(asked) && (await isService(settings.dataDir)))) {
    const { refuseUnfit, startService } = await import("./service/install.ts");
    if (service !== true) await refuseUnfit(settings);
    await startService(settings, asked, service === true);
    return tell(say);
  }
  // Scripts that run nodes in folders of their own, such as `orch dev`, need no hint.
  if (mayChoose && hasSystemd() && (isatty(2) || settings.dataDir === ROOT_DATA_DIR))
    process.stderr.write(
      "Hint: To start this node at every boot, run `orch node start --service` as root.\n",
    );
  if (detach !== true) return runHere(asked, settings, () => tell(log));
  process.exitCode = await startDetached(
    settings.dataDir,
    process.argv.slice(2).filter((word) => word !== "--detach"),
  );
  if (process.exitCode === 0) await tell(say);
}

/** Says if the name of a node that has just joined, or was given --name, needs an explanation. */
async function tellName(
  { kind }: Entrance,
  { dataDir, name }: NodeSettings,
  isNamed: boolean,
  show: (line: string) => void,
): Promise<void> {
  const hasJoined = kind === "join" || kind === "rejoin";
  if (!hasJoined && (kind === "init" || !isNamed)) return;
  const notice = await (hasJoined ? nameNotice : newNameNotice)(dataDir, name);
  if (notice !== null) show(notice);
}

async function runHere(
  asked: Entrance,
  settings: NodeSettings,
  onManaged?: () => Promise<void>,
): Promise<void> {
  // The node starts other processes, which must not inherit the token.
  delete process.env["ORCH_JOIN_TOKEN"];
  // The operator's shell may point Docker's tools at this node, which is not an engine.
  if (process.env["DOCKER_HOST"] === `unix://${settings.dockerApi.link}`)
    delete process.env["DOCKER_HOST"];
  process.on("uncaughtException", (error) => {
    if (isIgnorableNetworkError(error)) log(`Ignored: ${error.message}`);
    else die(faultOf(error));
  });
  process.on("unhandledRejection", (error) => {
    if (error instanceof Error && isIgnorableNetworkError(error)) log(`Ignored: ${error.message}`);
    else die(faultOf(error));
  });
  const leaving = Promise.withResolvers<void>();
  // Import this lazily, because the import takes most of a node's startup time. This way a wrong
  // flag is reported at once, and with --detach only the background process does the import.
  const { prepareNode } = await import("./start.ts");
  let mode: StartMode = { kind: "start" };
  if (asked.kind === "rejoin") {
    const { rejoin } = await import("./entry/rejoin.ts");
    const aside = await rejoin(settings, asked, log);
    log(
      `This machine is a fresh member. Its old log is in ${aside}, and nothing needs it any more`,
    );
  } else if (asked.kind === "join-again") {
    await (await import("./entry/join-again.ts")).joinAgain(settings, asked, log);
  } else mode = asked;
  const node = await prepareNode(settings, mode, { log, fatal: die, left: leaving.resolve });
  // React to signals before the node starts, because other processes may ask the node to end as
  // soon as they hear from it.
  untilAsked(node, settings.ephemeral, leaving.promise);
  const lines = await node.start();
  // The lines of a new cluster contain its join token, which does not belong in the journal.
  if (order !== null) order.report({ kind: "serving", lines });
  else for (const line of lines) process.stdout.write(`${plain(line)}\n`);
  const isAwaited = order !== null || process.send !== undefined;
  tellStarter();
  // Node.js would write the cache only at a clean exit, which a machine that loses power never has.
  flushCompileCache();
  // A command that waits for this node tells the name itself.
  if (!isAwaited) void node.untilManaged().then(onManaged);
}

/** How long a node that has left still answers requests, so that clients learn that it has left. */
const FAREWELL_MS = 2_000;

/**
 * Shuts the node down on a signal, and when it has left its cluster. SIGUSR2 means that it will be
 * started again. An ephemeral node also shuts down when the process that started it has ended.
 */
function untilAsked(node: PreparedNode, ephemeral: boolean, left: Promise<void>): void {
  let ending = false;
  const end = (why: string): void => {
    if (ending) return;
    ending = true;
    log(`Stopping: ${why}`);
    node.stop(why === "SIGUSR2").then(
      () => process.exit(0),
      (error: unknown) => die(faultOf(error)),
    );
  };
  for (const signal of ["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR2"] as const)
    process.on(signal, () => end(signal));
  void left.then(() => {
    log("This node has left its cluster. `orch node rejoin` brings it back");
    setTimeout(() => end("the node has left its cluster"), FAREWELL_MS);
  });
  if (!ephemeral) return;
  const stdin = fstatSync(0);
  if (!stdin.isFIFO() && !stdin.isSocket()) return;
  process.stdin.on("end", () => end("the process that started it has ended"));
  process.stdin.on("error", () => end("the process that started it has ended"));
  process.stdin.resume();
}

/**
 * Returns the token with which this node joins. Asks for it if it was not given. Throws OrchError
 * `usage` if there is none.
 */
async function joinToken(flag: string | undefined): Promise<string> {
  // `orch` has moved the token to the environment (cli/hide-token.ts). But if this file was started
  // directly, the token is still a flag.
  let token = flag ?? process.env["ORCH_JOIN_TOKEN"] ?? "";
  if (token === "" && isatty(0)) {
    token = await askToken("Join token, as `orch node token` prints it on any member: ");
    // With --detach, the process in the background finds the token here.
    process.env["ORCH_JOIN_TOKEN"] = token;
  }
  if (token !== "") return token;
  const hint =
    "Print it with `orch node token` on any member. Send it to stdin with `--token -`, or name a file that contains it with --token-file.";
  throw new OrchError(fault("usage", "A node needs the cluster's token to join", hint));
}

function program(): Command {
  const root = new Command("orch node")
    .version(orchVersion())
    .exitOverride()
    .on("beforeAllHelp", refuseWrongWords)
    .configureOutput({ outputError: () => undefined });
  withSettings(
    root.command("init").description("create a cluster on this machine and run its first node"),
  ).action((_options: unknown, command: Command) => run({ kind: "init" }, command));
  withSettings(
    root
      .command("join")
      .description("run this machine's node and join it to a cluster")
      .argument("<peer>", "any member: host[:7400], a multiaddr, or its API URL")
      .option(
        "--token <TOKEN>",
        "the token from `orch node token` on any member (default: ask for it, unless this machine is a member already); - reads it from stdin (also ORCH_JOIN_TOKEN)",
      )
      .option("--token-file <FILE>", "file with the token"),
  ).action(async (peer: string, _options: unknown, command: Command) => {
    const kind = await joinKind(command);
    const told = command.opts<{ token?: string }>().token ?? process.env["ORCH_JOIN_TOKEN"] ?? "";
    // A member has the token in its folder, and may have no manager that could print it.
    const token = kind === "join-again" ? told : await joinToken(told);
    await run({ kind, peer, token }, command);
  });
  withSettings(
    root.command("start").description("run this machine's node again, from its data folder"),
  ).action((_options: unknown, command: Command) => run({ kind: "start" }, command));
  withSettings(
    root
      .command("rejoin")
      .description(
        "make this machine a fresh member of its cluster, if it has left, or if its data folder is an old copy or damaged",
      )
      .argument("[peer]", "any member (default: those that the data folder knows)")
      .option(
        "--token <TOKEN>",
        "the token from `orch node token` on any member (default: the one in the data folder); - reads it from stdin (also ORCH_JOIN_TOKEN)",
      )
      .option("--token-file <FILE>", "file with the token"),
  ).action(async (peer: string | undefined, _options: unknown, command: Command) => {
    const told = command.opts<{ token?: string }>().token ?? process.env["ORCH_JOIN_TOKEN"] ?? "";
    // The token in the folder of a node that has left was replaced.
    const token = (await hasLeft(command)) ? await joinToken(told) : told;
    await run({ kind: "rejoin", peer: peer ?? null, token }, command);
  });
  root
    .command("recover")
    .configureHelp({ commandUsage: () => "orch cluster recover [options]" })
    .description(
      "make one surviving node a new cluster, if the old one has lost its quorum for good",
    )
    .option("--data-dir <DIR>", "the node's data folder; the node must not be running")
    .option("-y, --yes", "do not ask for confirmation")
    .action(async (flags: { dataDir?: string; yes?: true }) => {
      const told = flags.dataDir === undefined ? {} : { "data-dir": [flags.dataDir] };
      const { dataDir } = readSettings(told, process.env, null, false);
      const { recoverCluster } = await import("./recovery/recover.ts");
      process.exitCode = await recoverCluster({ dataDir, yes: flags.yes === true });
    });
  addStop(root);
  addUninstall(root);
  const doctor = withSettings(root.command("doctor", { hidden: true }));
  asDoctor(doctor, () => settingsOf(doctor, true));
  return root;
}

function addUninstall(root: Command): void {
  root
    .command("uninstall")
    .description(
      "remove this machine's node: its service, containers, firewall rules, interfaces and helper processes; volumes stay",
    )
    .option("--data-dir <DIR>", "the node's data folder")
    .option("--config <FILE>", "YAML file with the node's settings (also ORCH_CONFIG)")
    .option("--force", "go on even if tasks run, or if the node has not left its cluster")
    .option(
      "--delete-data",
      "also delete the data folder, with the node's copy of all jobs and secrets",
    )
    .action(
      async (flags: { force?: true; deleteData?: true; dataDir?: string }, command: Command) => {
        // An unset variable in a script must not make the working folder the data folder.
        if (flags.dataDir === "") throw new OrchError(fault("usage", "--data-dir is empty", ""));
        const { uninstall } = await import("./service/uninstall.ts");
        const { force = false, deleteData = false } = flags;
        await uninstall(settingsOf(command, false), { force, deleteData });
      },
    );
}

function addStop(root: Command): void {
  root
    .command("stop")
    .description("stop this machine's node, and wait until it has ended; its tasks keep running")
    .option("--data-dir <DIR>", "the node's data folder")
    .option("--config <FILE>", "YAML file with the node's settings (also ORCH_CONFIG)")
    .option("--for-restart", "tell the cluster that the node will be back within a minute")
    .option("--json", "print the result as JSON")
    .allowExcessArguments()
    .action(async (flags: { json?: true; forRestart?: true }, command: Command) => {
      if (command.args.length > 0) {
        const message = "Only this machine's node can be stopped, so a name is not allowed";
        const hint =
          "Run `orch node stop` on the node's machine. `orch node drain NODE` works from any node.";
        throw new OrchError(fault("usage", message, hint));
      }
      const { dataDir } = settingsOf(command, false);
      const { stopNode } = await import("./stop.ts");
      const unit = await unitOf(dataDir);
      const announced = flags.forRestart ? await stopNode(dataDir, "SIGUSR2") : null;
      // Only systemd knows of a node that is still loading, or that it is about to start again.
      if (unit?.isActive === true) await systemctl("stop");
      const pid = announced ?? unit?.pid ?? (await stopNode(dataDir));
      const result = pid === null ? "does not run" : "has stopped. Tasks that it had keep running";
      if (flags.json) process.stdout.write(`${JSON.stringify({ changed: pid !== null, pid })}\n`);
      else process.stderr.write(`The node in ${plain(dataDir)} ${result}.\n`);
      if (unit?.isEnabled === true && !flags.json)
        process.stderr.write(
          "Its service starts again at the next boot, or with `orch node start`.\n",
        );
    });
}

/** The fault for a wrong command line. The hint names a similar flag, or the command for help. */
function usageFault({ message }: CommanderError): Fault {
  const [sentence = ""] = message.replace(/^error: /, "").split("\n");
  const [, wrong = ""] = /unknown option '--([^']+)'/.exec(sentence) ?? [];
  const flag = suggest(
    wrong,
    SETTINGS.map((setting) => setting.flag),
  );
  const [, , command = "init"] = process.argv;
  const help = `orch ${{ recover: "cluster ", doctor: "" }[command] ?? "node "}${command} --help`;
  const hint =
    flag === null ? `Run \`${help}\` to see the options.` : `Did you mean \`--${flag}\`?`;
  return fault("usage", `${sentence.charAt(0).toUpperCase()}${sentence.slice(1)}`, hint);
}

try {
  await program().parseAsync(process.argv);
} catch (error) {
  if (error instanceof CommanderError) {
    if (error.exitCode === 0) process.exit(0);
    die(usageFault(error));
  }
  die(faultOf(error));
}
