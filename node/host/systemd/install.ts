import { existsSync, mkdirSync, rmSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { replaceFileNow } from "../../../io/files.ts";
import { type ErrorCode, type Fault, fault, OrchError } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import { engineAddresses } from "../../../runtime/docker/address.ts";
import { launcherFile } from "../../../runtime/installation.ts";
import { CURRENT_LAUNCHER } from "../../../runtime/layout.ts";
import { answers } from "../../api/socket.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import type { Entrance } from "../entry/entrance.ts";
import { notReady, untilReady } from "../../machine/readiness.ts";
import { parseToken } from "../../network/libp2p/token.ts";
import { wasRemoved } from "../recovery/removed.ts";
import { type NodeSettings, readSettings } from "../../machine/settings/settings.ts";
import { runningPid, stopNode } from "../stop.ts";
import { lockDataDir } from "../../storage/lock.ts";
import { offerOrder, type Order, refuseSecondOffer } from "./handover.ts";
import {
  currentUnit,
  ENGINE_DROP_IN,
  hasSystemd,
  isSamePath,
  keepHandwritten,
  LOCAL_UNIT,
  PACKAGED_UNIT,
  systemctl,
  textOf,
  type UnitState,
  unitState,
} from "./systemd.ts";
import { environmentText, isOwnUnit, pathsOf, unitText, variablesOf } from "./unit.ts";

/** The content of files by their path. Null means that the file does not exist. */
type Files = ReadonlyMap<string, string | null>;

/** How long the last words of a process that has ended may take to arrive. */
const LAST_WORDS_MS = 200;

/** Throws OrchError if the node cannot become a service of this machine. Changes nothing. */
export async function refuseUnfit({ dataDir, ephemeral }: NodeSettings): Promise<void> {
  if (ephemeral) refuse("usage", "A service cannot be --ephemeral", "Leave out one of the two.");
  if (!hasSystemd()) {
    const hint = "Use --detach, or let this machine's init system run `orch node start`.";
    refuse("usage", "--service needs systemd, which does not run on this machine", hint);
  }
  if (!isRoot()) refuse("forbidden", "Only root can install a service", "Run it again with sudo.");
  const { isMasked, isEnabled, isActive } = await unitState();
  if (isMasked) refuse("conflict", "The unit orch is masked", "Run `systemctl unmask orch`.");
  const local = textOf(LOCAL_UNIT);
  const other = pathsOf((isEnabled || isActive ? currentUnit() : local) ?? "")?.dataDir ?? dataDir;
  if (!isSamePath(other, dataDir)) {
    const hint = `Use --data-dir ${other}, or first run \`orch node uninstall --data-dir ${other}\`.`;
    refuse("conflict", `The unit orch belongs to the data folder ${other}`, hint);
  }
  if (local !== null && !isOwnUnit(local) && hasOwnSettings(local)) {
    const hint =
      "Move what you need into a drop-in with `systemctl edit orch`, and delete the file.";
    refuse("conflict", `${LOCAL_UNIT} has settings that a new unit would lose`, hint);
  }
  await refuseSecondOffer();
}

function refuse(code: ErrorCode, message: string, hint: string): never {
  throw new OrchError(fault(code, message, hint));
}

function hasOwnSettings(unit: string): boolean {
  return (
    pathsOf(unit) === null || /^(Environment|User=|Exec(?!Start=)|ExecStart=.*--config)/m.test(unit)
  );
}

/**
 * Installs, enables and starts the unit, and waits until its node is ready. A node that already
 * runs as asked is left alone. If the node ends instead, the unit is put back as it was. Call
 * `refuseUnfit` first. Without `mayInstall`, the unit's files stay as they are. Throws OrchError.
 */
export async function startService(
  settings: NodeSettings,
  asked: Entrance,
  mayInstall: boolean,
): Promise<void> {
  const dataDir = resolve(settings.dataDir);
  const entrance = await entranceNow(asked, dataDir);
  const flags = { ...absoluteFlags(settings), "data-dir": [dataDir] };
  const wanted: Files = mayInstall ? wantedFiles(settings, dataDir) : new Map();
  const found: Files = new Map([...wanted.keys()].map((path) => [path, textOf(path)]));
  const before = await unitState();
  const isOwn = isOwnUnit(currentUnit() ?? "");
  const isSame = [...wanted].every(([path, text]) => found.get(path) === text);
  const isRunning = before.pid !== null && before.pid === runningPid(dataDir);
  const isAsAsked = entrance.kind === "start" && isSame && isRunning && isStored(flags);
  if (isAsAsked && (await answers(join(dataDir, "orch.sock")))) {
    await systemctl("enable");
    return report(await follow(dataDir, { isServing: true, fault: null }, false));
  }
  try {
    keepHandwritten();
    await writeFiles(wanted);
    // The links of a unit that was enabled may lead to the file that has just been replaced.
    await systemctl("reenable");
    // Announce the restart, so that the cluster replaces no task.
    if (isRunning && isOwn && entrance.kind === "start")
      await systemctl("kill", "--signal=SIGUSR2", "--kill-who=main").catch(() => undefined);
    await systemctl("stop");
    const pid = entrance.kind === "start" ? await stopNode(dataDir) : null;
    if (pid !== null) say(`Stopped process ${pid}, which ran the node without systemd`);
  } catch (error) {
    await putBack(found, before);
    throw error;
  }
  const outcome = await handOver({ entrance, flags }, dataDir);
  if (outcome.kind === "ended") await putBack(found, before);
  return report(outcome);
}

/** A repeated `init`, or a repeated `join` of a node that has a manager, only starts the node. */
async function entranceNow(asked: Entrance, dataDir: string): Promise<Entrance> {
  // This throws if the node runs. A node that has just left still runs for a moment.
  if (asked.kind === "rejoin" && !wasRemoved(dataDir)) lockDataDir(dataDir)();
  if (asked.kind === "start" || asked.kind === "rejoin" || wasRemoved(dataDir)) return asked;
  const token = asked.kind === "init" || asked.token === "" ? null : parseToken(asked.token);
  if (token !== null && "code" in token) throw new OrchError(token);
  if (!existsSync(dataDir)) return asked;
  const { lastIdentity } = await import("../../storage/disk.ts");
  const identity = lastIdentity(dataDir);
  if (identity === null) return asked;
  if (asked.kind === "join-again") {
    const { refuseOtherCluster, runsWithoutManager } = await import("../entry/join-again.ts");
    refuseOtherCluster(dataDir, identity, asked.token);
    if (runningPid(dataDir) === null || (await runsWithoutManager(dataDir))) return asked;
  }
  say(`${dataDir} already holds node ${identity.node} of cluster ${identity.clusterId}`);
  return { kind: "start" };
}

/** The unit has another working folder than the person. */
function absoluteFlags({ explicit, dockerApi: { link } }: NodeSettings): Order["flags"] {
  const isGiven = link !== null && "docker-link" in explicit;
  return isGiven ? { ...explicit, "docker-link": [resolve(link)] } : explicit;
}

/** Whether the folder's node has last started with these flags. */
function isStored(flags: Order["flags"]): boolean {
  const [stored, next] = [{ "data-dir": flags["data-dir"] ?? [] }, flags].map((given) =>
    JSON.stringify(readSettings(given, {}, null, true).explicit),
  );
  return stored === next;
}

function wantedFiles(settings: NodeSettings, dataDir: string): Files {
  // The link leads to another version after an upgrade.
  const launcher = isSamePath(CURRENT_LAUNCHER, launcherFile()) ? CURRENT_LAUNCHER : launcherFile();
  const packaged = pathsOf(textOf(PACKAGED_UNIT) ?? "");
  const fits =
    packaged !== null &&
    isSamePath(packaged.launcher, launcher) &&
    isSamePath(packaged.dataDir, dataDir);
  // Like all settings, these stay until others are given.
  const variables = { ...variablesOf(textOf(ENGINE_DROP_IN) ?? ""), ...engineVariables(settings) };
  const isGiven = Object.keys(variables).length > 0;
  return new Map([
    [LOCAL_UNIT, fits ? null : unitText({ launcher, dataDir })],
    [ENGINE_DROP_IN, isGiven ? environmentText(variables) : null],
  ]);
}

/** The variables with which this shell reaches its Docker engine. Throws OrchError for bad ones. */
function engineVariables({ dataDir, dockerApi }: NodeSettings): Record<string, string> {
  engineAddresses(process.env);
  const own = new Set(
    [dockerApi.link, join(resolve(dataDir), "docker.sock")].map((path) => `unix://${path}`),
  );
  const variables: Record<string, string> = {};
  for (const name of ["DOCKER_HOST", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH", "DOCKER_CONFIG"]) {
    const value = process.env[name] ?? "";
    const isPath = name === "DOCKER_CERT_PATH" || name === "DOCKER_CONFIG";
    if (value !== "" && !own.has(value)) variables[name] = isPath ? resolve(value) : value;
  }
  return variables;
}

async function writeFiles(files: Files): Promise<void> {
  for (const [path, text] of files) {
    if (text === null) rmSync(path, { force: true });
    else if (text !== textOf(path)) {
      mkdirSync(dirname(path), { recursive: true });
      // systemd takes an empty unit, which a loss of power could leave, for a masked one.
      replaceFileNow(path, text, { mode: 0o644, sync: "file" });
    }
  }
  await systemctl("daemon-reload");
}

/** Never throws, because the person must see the error that has led here. */
async function putBack(files: Files, before: UnitState): Promise<void> {
  const steps = [
    () => systemctl("stop"),
    () => systemctl("reset-failed"),
    () => systemctl("disable"),
    () => writeFiles(files),
    ...(before.isEnabled ? [() => systemctl("enable")] : []),
    ...(before.isActive ? [() => systemctl("start", "--no-block")] : []),
  ];
  for (const step of steps) await step().catch(() => undefined);
  say(before.isActive ? "The service starts again as it was before" : "The node does not run");
}

/** What the unit's process has reported so far. */
interface Heard {
  isServing: boolean;
  fault: Fault | null;
}

type Outcome =
  | { readonly kind: "ready" }
  | { readonly kind: "ended" | "runs"; readonly fault: Fault };

async function handOver(order: Order, dataDir: string): Promise<Outcome> {
  const heard: Heard = { isServing: false, fault: null };
  const withdraw = await offerOrder(order, (said) => {
    if (said.kind === "log") say(said.line);
    else if (said.kind === "failed") heard.fault ??= said.fault;
    else {
      heard.isServing = true;
      for (const line of said.lines) process.stdout.write(`${plain(line)}\n`);
    }
  });
  try {
    say(
      "Starting the unit orch. systemd first waits for the network and Docker, if they are starting",
    );
    await systemctl("start");
    return await follow(dataDir, heard, true);
  } catch (error) {
    if (error instanceof OrchError) return { kind: "ended", fault: error.fault };
    throw error;
  } finally {
    await withdraw();
  }
}

async function follow(dataDir: string, heard: Heard, isLogShown: boolean): Promise<Outcome> {
  const { pid } = await unitState();
  const isServing = (): boolean => heard.isServing;
  const hasEnded = (): boolean => heard.fault !== null || !existsSync(`/proc/${pid}`);
  const outcome =
    pid === null ? "ended" : await untilReady({ pid, dataDir, isServing, hasEnded, isLogShown });
  if (outcome === "ready") return { kind: "ready" };
  if (outcome !== "ended") {
    const hint = "The service is installed and keeps trying. `journalctl -u orch` shows its log.";
    return { kind: "runs", fault: notReady(outcome, { dataDir, pid: pid ?? 0 }, hint) };
  }
  await delay(LAST_WORDS_MS);
  const unknown = fault(
    "unreachable",
    "The node ended before it was ready",
    "`journalctl -u orch` says why.",
  );
  return { kind: "ended", fault: heard.fault ?? unknown };
}

function report(outcome: Outcome): void {
  if (outcome.kind !== "ready") throw new OrchError(outcome.fault);
  process.stdout.write(
    "orch runs as a service, and starts at every boot; its log: journalctl -u orch\n",
  );
}

function say(line: string): void {
  process.stderr.write(`${plain(line)}\n`);
}
