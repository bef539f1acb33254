import { existsSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { z } from "zod";
import { codeOf, fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import { type EngineAddress, engineAddresses } from "../../../runtime/docker/address.ts";
import { askEngines } from "../../../runtime/docker/presence.ts";
import { askNode } from "../../machine/readiness.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { wasRemoved } from "../recovery/removed.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { stopProcess } from "../stop.ts";
import { lastIdentity } from "../../storage/disk.ts";
import { KEY_FILE, LOCK_FILE, LOG_ID_FILE } from "../../storage/layout.ts";
import { lockDataDir } from "../../storage/lock.ts";
import { NEEDRESTART_FILE } from "./needrestart.ts";
import { dismissInstaller, UPGRADE_FOLDER } from "./upgrade-attempt.ts";
import {
  findTasks,
  type Footprint,
  removeHelpers,
  removeJobNetworks,
  removeOverlay,
} from "./remains.ts";
import {
  currentUnit,
  ENGINE_DROP_IN,
  isSamePath,
  keepHandwritten,
  LOCAL_UNIT,
  systemctl,
  textOf,
  unitOf,
} from "./systemd.ts";
import { CACHE_FOLDER, pathsOf, variablesOf } from "./unit.ts";
import { runtimeFolder } from "../../../runtime/engines.ts";
import { endOtherSets } from "../../../runtime/mirror/machine.ts";

/** How long an engine or a node may take to answer on a slow machine. */
const ANSWER_MS = 30_000;
/** The files by which a data folder is recognised. They are deleted last, in this order. */
const MARKS: readonly string[] = ["format.json", KEY_FILE, LOCK_FILE, LOG_ID_FILE];

const nodesSchema = z.array(z.object({ id: z.string(), status: z.string().nullable() }));

export interface UninstallFlags {
  readonly deleteData: boolean;
  readonly force: boolean;
}

/**
 * Runs `orch node uninstall`. Without `force` it changes nothing if that would end a task, or take
 * a member from a cluster. It goes on after a step that fails, but then deletes no data. It can be
 * repeated. Throws OrchError.
 */
export async function uninstall(settings: NodeSettings, flags: UninstallFlags): Promise<void> {
  const dataDir = resolve(settings.dataDir);
  refuseWrongFolder(dataDir);
  const hasData = namesIn(dataDir).length > 0;
  const hasUnit = (await unitOf(dataDir)) !== null;
  const { engine, silence } = await findEngine(dataDir, hasUnit);
  const footprint = { dataDir, engine, identity: lastIdentity(dataDir) };
  const isMember = await isMemberOfMore(footprint);
  if (!flags.force) await refuseLoss(footprint, isMember, silence);
  // The installer of an upgrade would start the node again.
  if (hasUnit) await dismissInstaller();
  if (hasUnit) await systemctl("disable", "--now");
  if ((await stopProcess(dataDir)) !== null) say("Stopped the node.");
  // Nobody may start the node in the meantime.
  const unlock = existsSync(join(dataDir, LOCK_FILE)) ? lockDataDir(dataDir) : null;
  const problems: string[] = [];
  const step = (what: string, work: Promise<void>): Promise<unknown> =>
    work.catch((error: unknown) => problems.push(`${what} (${messageOf(error)})`));
  await step("the tasks", endTasks(footprint));
  const host = { folder: runtimeFolder(dataDir), docker: () => engine };
  if (isRoot())
    await step(
      "the mirrors",
      endOtherSets(host, () => false, true),
    );
  if (isRoot()) await step("the overlay", removeOverlay(footprint));
  // The watchdog must stay as long as a task with a lease may run.
  if (problems.length === 0)
    await step("the helpers", removeHelpers(footprint, settings.dockerApi.link));
  if (problems.length > 0) {
    const message = `Cannot remove ${problems.join(" and ")}. No data was deleted`;
    throw new OrchError(fault("conflict", message, "Remove the cause, and run the command again."));
  }
  if (hasUnit) await removeUnit();
  say(
    hasData
      ? "The node's rules, interfaces and helper processes are gone. Docker's volumes and images stay."
      : `No node was found in ${dataDir}. If this machine has one elsewhere, name its folder with --data-dir.`,
  );
  if (flags.deleteData && hasData) deleteData(dataDir);
  else if (hasData)
    say(`The data in ${dataDir} stays. To delete it, run this command again with --delete-data.`);
  unlock?.();
  if (silence !== null)
    say(
      `Containers and networks may be left, because ${silence}. Run this command again when it does.`,
    );
  if (isMember)
    say(
      `The cluster still counts this node. On another node, run \`orch node rm ${footprint.identity?.node}\`.`,
    );
}

function refuseWrongFolder(dataDir: string): void {
  const names = namesIn(dataDir);
  const marks = names.filter((name) => MARKS.includes(name));
  if (marks.includes(LOG_ID_FILE) || marks.length >= 2) return;
  if (names.length > marks.length) {
    const hint =
      "Check --data-dir. If it is right, move the folder away and run the command again.";
    throw new OrchError(
      fault("not-initialized", `${dataDir} is not the data folder of a node`, hint),
    );
  }
  const other = pathsOf(currentUnit() ?? "")?.dataDir ?? dataDir;
  if (isSamePath(other, dataDir) || (textOf(LOCAL_UNIT) === null && !existsSync(other))) return;
  const hint = `Name the folder of the unit orch: --data-dir ${other}`;
  throw new OrchError(fault("not-initialized", `${dataDir} holds no node`, hint));
}

function namesIn(dataDir: string): readonly string[] {
  try {
    return readdirSync(dataDir).filter((name) => name !== "lost+found");
  } catch (error) {
    if (codeOf(error) === "ENOENT") return [];
    const message = `Cannot read ${dataDir}: ${messageOf(error)}`;
    throw new OrchError(fault("forbidden", message, "Run the command as the node's user."), error);
  }
}

/** `silence` is set if the node has probably used an engine that does not answer now. */
async function findEngine(
  dataDir: string,
  hasUnit: boolean,
): Promise<{ engine: EngineAddress | null; silence: string | null }> {
  const ofUnit = hasUnit ? variablesOf(textOf(ENGINE_DROP_IN) ?? "") : {};
  const found = await askEngines(engineAddresses({ ...process.env, ...ofUnit }), ANSWER_MS);
  if (found.kind === "there") return { engine: found.address, silence: null };
  const wasUsed = namesIn(join(dataDir, "overlay")).length > 0 || "DOCKER_HOST" in ofUnit;
  return {
    engine: null,
    silence: wasUsed ? `the Docker engine does not answer (${found.reason})` : null,
  };
}

/** Whether the node's cluster has other nodes. A node that does not answer knows only some. */
async function isMemberOfMore({ dataDir, identity }: Footprint): Promise<boolean> {
  if (identity === null || wasRemoved(dataDir)) return false;
  const nodes = nodesSchema.safeParse(await askNode(dataDir, "/v1/nodes", ANSWER_MS)).data;
  const members = nodes?.filter(({ status }) => status !== "left") ?? identity.peers;
  return members.some(({ id }) => id !== identity.node);
}

async function refuseLoss(
  footprint: Footprint,
  isMember: boolean,
  silence: string | null,
): Promise<void> {
  if (isMember) {
    const hint =
      "First run `orch node leave`, which moves its tasks and its vote. If the node cannot run, or the whole cluster is to go, add --force.";
    throw refusal("This node is still a member of a cluster with other nodes", hint);
  }
  if (silence !== null)
    throw refusal(
      `The node's containers cannot be found, because ${silence}`,
      "Start the engine, or add --force to remove the rest.",
    );
  const count = (await findTasks(footprint)).filter(({ isRunning }) => isRunning).length;
  if (count === 0) return;
  const hint =
    "Stop the jobs with `orch stop JOB`, or add --force to end their tasks. Volumes stay.";
  throw refusal(
    `${count === 1 ? "1 task still runs" : `${count} tasks still run`} on this node`,
    hint,
  );
}

function refusal(message: string, hint: string): OrchError {
  return new OrchError(fault("conflict", `${message}. Nothing was changed`, hint));
}

async function endTasks(footprint: Footprint): Promise<void> {
  const tasks = await findTasks(footprint);
  const count = tasks.filter(({ isRunning }) => isRunning).length;
  if (count > 0) say(`Ending ${count === 1 ? "1 task" : `${count} tasks`}.`);
  for (const result of await Promise.allSettled(tasks.map(({ end }) => end())))
    if (result.status === "rejected") throw result.reason;
  const clusterIds = [...tasks, footprint.identity].flatMap((each) => each?.clusterId ?? []);
  if (footprint.engine !== null) await removeJobNetworks(footprint.engine, new Set(clusterIds));
}

/** The unit of a package stays, disabled. So do the drop-ins that a person wrote. */
async function removeUnit(): Promise<void> {
  // This fails if systemd has already forgotten the unit.
  await systemctl("reset-failed").catch(() => undefined);
  const local = textOf(LOCAL_UNIT);
  keepHandwritten();
  for (const path of [ENGINE_DROP_IN, NEEDRESTART_FILE, CACHE_FOLDER, UPGRADE_FOLDER, LOCAL_UNIT])
    rmSync(path, { recursive: true, force: true });
  removeIfEmpty(dirname(ENGINE_DROP_IN));
  await systemctl("daemon-reload");
  say(local === null ? "The package's unit orch is disabled." : "Removed the unit orch.");
}

function deleteData(dataDir: string): void {
  const others = namesIn(dataDir).filter((name) => !MARKS.includes(name));
  for (const name of [...others, ...MARKS])
    rmSync(join(dataDir, name), { recursive: true, force: true });
  // `--detach` writes this log.
  rmSync(`${dataDir}.log`, { force: true });
  removeIfEmpty(dataDir);
  say(`Deleted the data in ${dataDir}.`);
}

function removeIfEmpty(folder: string): void {
  try {
    rmdirSync(folder);
  } catch {
    // It is gone, has other files, or is a mount point.
  }
}

function say(line: string): void {
  process.stderr.write(`${plain(line)}\n`);
}
