import { existsSync } from "node:fs";
import { isatty } from "node:tty";
import { Command, CommanderError, Option } from "commander";
import { type Fault, fault, faultOf, OrchError } from "../lib/errors.ts";
import { plain } from "../lib/plain.ts";
import { refuseWrongWords } from "../lib/strict-help.ts";
import { suggest } from "../lib/suggest.ts";
import { orchVersion } from "../runtime/installation.ts";
import type { Identity } from "./core/ports/disk.ts";
import { asDoctor } from "./host/doctor/program.ts";
import { type Entrance, isRestart } from "./host/entry/entrance.ts";
import { tokenSource } from "./host/recovery/token-source.ts";
import { askToken } from "../runtime/local/prompt.ts";
import { die, runNode, type StartFlags } from "./run.ts";
import { systemctl, unitOf } from "./host/systemd/systemd.ts";
import { SETTINGS } from "./machine/settings/flags.ts";
import { type NodeSettings, readSettings } from "./machine/settings/settings.ts";

/**
 * The command line of the program that runs a node (`node/main.ts init|join|start|rejoin`) or
 * recovers a data folder (`recover`). The `orch` command replaces its own process with this
 * program. The pid stays the same, so that the signals of a supervisor reach the node.
 */

type Flags = Readonly<Record<string, readonly string[]>>;

function withSettings(command: Command): Command {
  for (const { flag, value, help, many } of SETTINGS) {
    const name = value === null ? `--${flag}` : `--${flag} <${value}>`;
    const option = new Option(name, help);
    if (many)
      option.argParser((word: string, before: string[] | undefined) => [...(before ?? []), word]);
    command.addOption(option);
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
  const { wasRemoved } = await import("./host/recovery/removed.ts");
  return wasRemoved(settingsOf(command, false).dataDir);
}

async function joinKind(command: Command): Promise<"join" | "join-again" | "rejoin"> {
  if (await hasLeft(command)) return "rejoin";
  return (await identityOf(command)) === null ? "join" : "join-again";
}

async function identityOf(command: Command): Promise<Identity | null> {
  const { dataDir } = settingsOf(command, false);
  if (!existsSync(dataDir)) return null;
  const { lastIdentity } = await import("./storage/disk.ts");
  return lastIdentity(dataDir);
}

/** Runs before anything is created, and before anybody is asked for a token in vain. */
async function refuseUnfitService(command: Command): Promise<void> {
  const { service, detach } = command.opts<StartFlags>();
  if (service !== true) return;
  if (detach === true) {
    const hint = "Leave out --detach. A service always runs in the background.";
    throw new OrchError(fault("usage", "--service and --detach cannot be combined", hint));
  }
  const { refuseUnfit } = await import("./host/systemd/install.ts");
  await refuseUnfit(settingsOf(command, false));
}

function run(asked: Entrance, command: Command): Promise<void> {
  return runNode(asked, command.opts<StartFlags>(), () => settingsOf(command, isRestart(asked)));
}

/**
 * Returns the token with which this node joins. Asks for it if it was not given. Throws OrchError
 * `usage` if there is none.
 */
async function joinToken(flag: string | undefined, command: Command): Promise<string> {
  // `orch` has moved the token to the environment (cli/hide-token.ts). But if this file was started
  // directly, the token is still a flag.
  let token = flag ?? process.env["ORCH_JOIN_TOKEN"] ?? "";
  if (token !== "") return token;
  const source = tokenSource(await identityOf(command));
  if (isatty(0)) {
    token = await askToken(`Join token, from ${source}: `);
    // With --detach, the process in the background finds the token here.
    process.env["ORCH_JOIN_TOKEN"] = token;
  }
  if (token !== "") return token;
  const hint = `Print it with ${source}. Send it to stdin with \`--token -\`, or name a file that contains it with --token-file.`;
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
    const token = kind === "join-again" ? told : await joinToken(told, command);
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
        "the token from `orch node token` on any member, with --worker for a worker (default: the one in the data folder); - reads it from stdin (also ORCH_JOIN_TOKEN)",
      )
      .option("--token-file <FILE>", "file with the token"),
  ).action(async (peer: string | undefined, _options: unknown, command: Command) => {
    const told = command.opts<{ token?: string }>().token ?? process.env["ORCH_JOIN_TOKEN"] ?? "";
    // The token in the folder of a node that has left was replaced.
    const token = (await hasLeft(command)) ? await joinToken(told, command) : told;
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
      const { recoverCluster } = await import("./host/recovery/recover.ts");
      process.exitCode = await recoverCluster({ dataDir, yes: flags.yes === true });
    });
  addStop(root);
  addUninstall(root);
  root.command("install-upgrade", { hidden: true }).action(async () => {
    const { runInstaller } = await import("./host/upgrade/installer.ts");
    await runInstaller();
  });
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
        const { uninstall } = await import("./host/systemd/uninstall.ts");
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
      const { stopNode } = await import("./host/stop.ts");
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

export async function main(): Promise<void> {
  try {
    await program().parseAsync(process.argv);
  } catch (error) {
    if (error instanceof CommanderError) {
      if (error.exitCode === 0) process.exit(0);
      die(usageFault(error));
    }
    die(faultOf(error));
  }
}

if (import.meta.main) await main();
