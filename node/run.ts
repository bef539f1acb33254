import { fstatSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { setDefaultAutoSelectFamilyAttemptTimeout } from "node:net";
import { isatty } from "node:tty";
import { protectSelf } from "../io/oom-score.ts";
import { ERRORS, type Fault, faultOf } from "../lib/errors.ts";
import { plain, plainJson, plainLines } from "../lib/plain.ts";
import { tellProblems } from "./host/doctor/program.ts";
import type { StartMode } from "./host/entry/enter.ts";
import { type Entrance, isRestart } from "./host/entry/entrance.ts";
import { startDetached, tellStarter } from "./machine/detach.ts";
import { nameNotice, newNameNotice } from "./machine/given-name.ts";
import { isIgnorableNetworkError } from "./network/libp2p/ignorable-errors.ts";
import type { TakenOrder } from "./host/systemd/handover.ts";
import { hasSystemd, isService, isUnderAnyUnit, isUnderOwnUnit } from "./host/systemd/systemd.ts";
import { exitUnderUnit, ROOT_DATA_DIR } from "./host/systemd/unit.ts";
import { type NodeSettings, readSettings } from "./machine/settings/settings.ts";
import type { PreparedNode } from "./start.ts";

/* The process of a node: how it starts, what it prints, and how it ends. */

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

export function die(reason: Fault): never {
  if (process.argv[2] === "doctor" && process.argv.includes("--json"))
    process.stderr.write(`${plainJson(reason, 2)}\n`);
  else showFault(reason);
  order?.report({ kind: "failed", fault: reason });
  process.exit(isUnderOwnUnit() ? exitUnderUnit(reason.code) : ERRORS[reason.code].exit);
}

export interface StartFlags {
  readonly detach?: true;
  readonly service?: boolean;
  readonly name?: string;
}

/** Runs the node under systemd, in the background or in this process. */
export async function runNode(
  asked: Entrance,
  { detach, service, name }: StartFlags,
  settingsOfCommand: () => NodeSettings,
): Promise<void> {
  if (isUnderOwnUnit() && asked.kind === "start") {
    order = await (await import("./host/systemd/handover.ts")).takeOrder();
    if (order !== null)
      return runHere(
        order.entrance,
        readSettings(order.flags, process.env, null, isRestart(order.entrance)),
      );
  }
  const settings = settingsOfCommand();
  const tell = async (show: (line: string) => void): Promise<void> => {
    await tellName(asked, settings, name !== undefined, show);
    await tellLabels(asked, settings, show);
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
    const { refuseUnfit, startService } = await import("./host/systemd/install.ts");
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

/** Says that the labels of a machine that has joined as a worker do not count. */
async function tellLabels(
  asked: Entrance,
  settings: NodeSettings,
  show: (line: string) => void,
): Promise<void> {
  if (asked.kind !== "join" && asked.kind !== "rejoin") return;
  const notice = await (
    await import("./host/entry/own-labels.ts")
  ).labelNotice(asked.token, settings);
  if (notice !== null) show(notice);
}

async function runHere(
  asked: Entrance,
  settings: NodeSettings,
  onManaged?: () => Promise<void>,
): Promise<void> {
  if (!settings.ephemeral) protectSelf();
  // Node.js gives each address of a name but the last 250 ms, and another continent needs more.
  setDefaultAutoSelectFamilyAttemptTimeout(2_000);
  // The node starts other processes, which must not inherit the token.
  delete process.env["ORCH_JOIN_TOKEN"];
  // The operator's shell may point Docker's tools at this node, which is not an engine.
  if (process.env["DOCKER_HOST"] === `unix://${settings.dockerApi.link}`)
    delete process.env["DOCKER_HOST"];
  process.on("uncaughtException", (error) => {
    // Node.js has closed such a file by itself, so the leak has harmed nothing.
    const isLeak = error.message.startsWith("A FileHandle object was closed during garbage");
    if (isLeak || isIgnorableNetworkError(error)) log(`Ignored: ${error.message}`);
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
    const { rejoin } = await import("./host/entry/rejoin.ts");
    log(`This machine is a fresh member. ${await rejoin(settings, asked, log)}`);
  } else if (asked.kind === "join-again") {
    await (await import("./host/entry/join-again.ts")).joinAgain(settings, asked, log);
  } else mode = asked;
  if (asked.kind === "init") {
    const aside = await (
      await import("./host/entry/rejoin.ts")
    ).forgetLeftCluster(settings.dataDir);
    if (aside !== null) log(`This machine has left a cluster. The log of that one is in ${aside}`);
  }
  const waits = (): void => {
    order?.report({ kind: "serving", lines: [] });
    tellStarter();
  };
  const node = await prepareNode(settings, mode, { log, fatal: die, left: leaving.resolve, waits });
  // React to signals before the node starts, because other processes may ask the node to end as
  // soon as they hear from it.
  untilAsked(node, settings.ephemeral, leaving.promise);
  const lines = await node.start();
  // The lines of a new cluster contain its join token, which does not belong in the journal.
  if (order !== null) order.report({ kind: "serving", lines });
  else for (const line of lines) process.stdout.write(`${plain(line)}\n`);
  const isAwaited = order !== null || process.send !== undefined;
  tellStarter();
  (await import("./machine/heap.ts")).tendHeap();
  // In a checkout, Node.js would write its cache only at a clean exit, which a crash is not.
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
