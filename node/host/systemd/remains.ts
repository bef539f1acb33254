import { existsSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { hostname } from "node:os";
import { basename, dirname, join } from "node:path";
import { orNull } from "../../../lib/errors.ts";
import { findProcesses, killProcess } from "../../../runtime/daemon/processes.ts";
import type { EngineAddress } from "../../../runtime/docker/address.ts";
import { Bridges } from "../../../runtime/docker/bridges.ts";
import { CALL_MS, connect, statusOf, withTimeout } from "../../../runtime/docker/client.ts";
import { Hooks } from "../../../runtime/docker/hooks.ts";
import { endRecorder } from "../../../runtime/docker/status/recorder.ts";
import { CLUSTER_LABEL, NODE_LABEL, otherContainer } from "../../../runtime/docker/spec.ts";
import { runtimeFolder } from "../../../runtime/engines.ts";
import { secretFolder } from "../../../runtime/file-store.ts";
import { type Program, PROGRAMS } from "../../../runtime/installation.ts";
import { endOther, findOthers } from "../../../runtime/process/others.ts";
import { removeCopies } from "../../../runtime/process/user.ts";
import type { Identity } from "../../core/ports/disk.ts";
import { addressFolder, removeAddress } from "../../features/ingress/failover/address.ts";
import { endHaproxy, proxyFolder } from "../../features/ingress/haproxy/process.ts";
import { hasProgram, run } from "../../features/overlay/command.ts";
import { dismantle, removeLeftovers } from "../../features/overlay/leftovers.ts";
import { kernelNames, tagOf } from "../../features/overlay/site.ts";
import { FOLDER as RELAY_FOLDER } from "../../api/docker/relay/paths.ts";

/*
 * What a node leaves on its machine. All of it is found by the path of the data folder, so that
 * this works even if the folder is damaged or gone.
 */

/** How long an engine or a process may take after the stop grace. */
const KILL_MS = 60_000;
const HELPERS: readonly Program[] = ["relay", "watchdog"];

export interface Footprint {
  /** An absolute path. */
  readonly dataDir: string;
  /** Null if the folder no longer says which node it held. */
  readonly identity: Identity | null;
  readonly engine: EngineAddress | null;
}

export interface RemainingTask {
  readonly isRunning: boolean;
  readonly clusterId: string;
  /** Stops the task with its own grace, and removes its container. Keeps all volumes. */
  readonly end: () => Promise<void>;
}

export async function findTasks(footprint: Footprint): Promise<readonly RemainingTask[]> {
  const folder = join(runtimeFolder(footprint.dataDir), "tasks");
  const processes = (await findOthers({ clusterId: "", nodeId: "", raftId: 0 }))
    .filter((task) => dirname(task.folder) === folder)
    .map((task) => ({
      isRunning: true,
      clusterId: task.owner.clusterId,
      end: async (): Promise<void> => {
        if (!(await endOther(task, task.stopGraceMs, KILL_MS)))
          throw new Error(`process ${task.leader.pid} does not end`);
        removeCopies(task.folder);
      },
    }));
  return [...processes, ...(await findContainers(footprint))];
}

async function findContainers({ dataDir, identity, engine }: Footprint): Promise<RemainingTask[]> {
  if (engine === null) return [];
  const client = connect(engine);
  const listed = await withTimeout(KILL_MS, (abortSignal) =>
    client.listContainers({ all: true, filters: { label: [NODE_LABEL] }, abortSignal }),
  );
  const self = { clusterId: "", nodeId: "", raftId: 0, host: hostname(), folder: dataDir };
  return listed.flatMap((each) => {
    const { status, owner, origin, stopGraceMs } = otherContainer(each, self);
    if (origin !== "folder" && owner.nodeId !== identity?.node) return [];
    const container = client.getContainer(each.Id);
    const isRunning = status.state === "running";
    const end = async (): Promise<void> => {
      const hooks = new Hooks(new AbortController().signal, dataDir);
      hooks.note(status.task, each.Labels);
      const graceMs = isRunning ? await hooks.beforeStop(status.task, container, stopGraceMs) : 0;
      const t = Math.ceil(graceMs / 1_000);
      await withTimeout(graceMs + KILL_MS, () => container.stop({ t })).catch(unlessDone);
      await withTimeout(KILL_MS, () => container.remove({ force: true })).catch(unlessDone);
    };
    return { isRunning, clusterId: owner.clusterId, end };
  });
}

/** The engine answers 304 if the container has already stopped, and 404 if it is gone. */
function unlessDone(error: unknown): void {
  if (statusOf(error) !== 304 && statusOf(error) !== 404) throw error;
}

/** Removes the networks of these clusters' jobs, unless a container of another node is in them. */
export async function removeJobNetworks(
  engine: EngineAddress,
  clusterIds: ReadonlySet<string>,
): Promise<void> {
  const client = connect(engine);
  const listed = await withTimeout(CALL_MS, () => client.listNetworks());
  for (const { Id, Name, Labels } of listed) {
    if (!clusterIds.has(Labels?.[CLUSTER_LABEL] ?? "")) continue;
    const filters = { network: [Name] };
    const users = await withTimeout(CALL_MS, () => client.listContainers({ all: true, filters }));
    if (users.length === 0) await withTimeout(CALL_MS, () => client.getNetwork(Id).remove());
  }
}

/** Removes the name server, the rules, the interfaces with their routes, and the bridge. */
export async function removeOverlay({ dataDir, identity, engine }: Footprint): Promise<void> {
  // Without these programs the node never had an overlay.
  if (!hasProgram("ip") || !hasProgram("nft")) return;
  const root = join(dataDir, "overlay");
  const bridges = engine === null ? null : new Bridges(engine, "");
  await removeLeftovers(join(root, "none"), bridges);
  // `removeLeftovers` has followed the tunnels and the bridges. Somebody may have deleted those.
  const links = await run("ip", ["-brief", "link", "show"]);
  const stored = existsSync(root) ? readdirSync(root) : [];
  const own = [...stored, ...(identity === null ? [] : [tagOf(identity.node)])];
  const traces = `${links}\n${await run("nft", ["list", "tables"])}`;
  const orphans = (traces.match(/(?<=\borch(?:_|[bx]-))[0-9a-f]{8}\b/g) ?? []).filter(
    (tag) => !links.includes(kernelNames(tag).tunnel),
  );
  for (const tag of new Set([...own, ...orphans])) {
    await dismantle(join(root, tag), bridges);
    // An engine that has stopped, or was uninstalled, leaves its bridges in the kernel.
    const { bridge } = kernelNames(tag);
    if (existsSync(`/sys/class/net/${bridge}`)) await run("ip", ["link", "del", "dev", bridge]);
  }
  rmSync(root, { recursive: true, force: true });
}

/** Ends the socket relay, the lease watchdog and the proxy, and removes their files from /run. */
export async function removeHelpers({ dataDir }: Footprint, link: string | null): Promise<void> {
  const folders = new Set([join(dataDir, RELAY_FOLDER), runtimeFolder(dataDir)]);
  const helpers = await findProcesses((words) => {
    // A helper may belong to an older installation, whose programs have other paths.
    const at = words.findIndex((word) => HELPERS.some((helper) => isProgram(word, helper)));
    return at > 0 && words.slice(at + 1).some((word) => folders.has(word));
  });
  for (const { pid } of helpers) await killProcess(pid);
  await removeAddress(addressFolder(dataDir));
  await endHaproxy(proxyFolder(dataDir), "kill");
  endRecorder(runtimeFolder(dataDir));
  const secrets = secretFolder(runtimeFolder(dataDir));
  if (secrets !== null) rmSync(secrets, { recursive: true, force: true });
  if (link !== null && leadsInto(link, dataDir)) rmSync(link);
}

function isProgram(path: string, program: Program): boolean {
  return (
    path.endsWith(PROGRAMS[program]) || /^(\w+)\.[cm]?js$/.exec(basename(path))?.[1] === program
  );
}

function leadsInto(link: string, folder: string): boolean {
  return orNull(() => dirname(readlinkSync(link)) === folder) ?? false;
}
