import { readFile, rm, writeFile } from "node:fs/promises";
import { isIPv4 } from "node:net";
import { uptime } from "node:os";
import { join } from "node:path";
import { replaceFile } from "../../../../io/files.ts";
import { sendSignal } from "../../../../io/signals.ts";
import { pollUntil } from "../../../../io/waits.ts";
import { findProcesses, killProcess } from "../../../../runtime/daemon/processes.ts";
import { FLOATING_LABEL } from "../../../machine/machine.ts";
import { run } from "../../overlay/command.ts";
import { hostRoute } from "./network.ts";

/* Runs the keepalived of a node. It outlives the node, and needs no quorum. See decision 0104. */

const LEASE_WEIGHT = 50;
/** The groups for experiments keep these adverts away from the network's routers. */
export const MULTICAST_GROUPS = { ipv4: "224.0.0.254", ipv6: "ff02::114" } as const;
const ADVERT_S = 0.5;
/** After this time, a new keepalived has heard the holder, or has become one. */
export const ELECTION_MS = 2_500;
/** Leases end and return on all nodes within this time when the manager changes. */
const PREEMPT_S = 3;
const START_MS = 10_000;
const END_MS = 5_000;
const LOOK_MS = 20;

/** It counts in the machine's uptime, which nobody can set. */
const LEASE_SCRIPT = `read now rest </proc/uptime; read end <"\${0%.sh}"; [ "\${now%.*}" -lt "$end" ]\n`;

export function configText(folder: string, address: string, device: string): string {
  const isV4 = isIPv4(address);
  // Neighbouring addresses get different ids, so several clusters can share a network.
  const id = (Number.parseInt(address.split(/[.:]/).at(-1) || "0", isV4 ? 10 : 16) % 255) + 1;
  return `global_defs {
  vrrp_version 3
  vrrp_mcast_group4 ${MULTICAST_GROUPS.ipv4}
  vrrp_mcast_group6 ${MULTICAST_GROUPS.ipv6}
  vrrp_priority -20
  vrrp_garp_master_delay 1
  vrrp_garp_master_refresh 10
  vrrp_higher_prio_send_advert true
  max_auto_priority -1
  script_user root
  enable_script_security
}
track_file rank {
  file "${folder}/rank"
}
vrrp_script lease {
  script "/bin/sh ${folder}/lease.sh"
  timeout 5
  interval 1
  weight ${LEASE_WEIGHT}
}
vrrp_instance orch {
  state BACKUP
  interface ${device}
  virtual_router_id ${id}
  priority 10
  advert_int ${ADVERT_S}
  preempt_delay ${PREEMPT_S}
  virtual_ipaddress {
    ${hostRoute(address)} dev ${device}${isV4 ? ` label ${FLOATING_LABEL}` : ""}
  }
  track_file {
    rank weight 1
  }
  track_script {
    lease
  }
}
`;
}

/** Call this only when the rank changes, because keepalived logs each new file. */
export function setRank(folder: string, rank: number): Promise<void> {
  return replaceFile(join(folder, "rank"), `${rank}\n`);
}

/** Says for the next `lengthS` seconds that this node is in touch with the manager. */
export function setLease(folder: string, lengthS: number): Promise<void> {
  return replaceFile(join(folder, "lease"), `${Math.floor(uptime()) + lengthS}\n`);
}

function configFile(folder: string): string {
  return join(folder, "keepalived.conf");
}

function read(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}

/** Whether keepalived runs with this configuration. */
export async function runsWith(folder: string, config: string): Promise<boolean> {
  const pid = Number(await read(join(folder, "vrrp.pid")));
  const words = (await read(`/proc/${pid}/cmdline`)).split("\0");
  return words.includes(configFile(folder)) && (await read(configFile(folder))) === config;
}

/** Throws an Error if keepalived does not start. */
export async function startKeepalived(folder: string, config: string): Promise<void> {
  const [pid, vrrpPid] = [join(folder, "pid"), join(folder, "vrrp.pid")];
  for (const file of [pid, vrrpPid]) await rm(file, { force: true });
  await writeFile(join(folder, "lease.sh"), LEASE_SCRIPT);
  await writeFile(configFile(folder), config);
  await run("keepalived", ["--vrrp", "-p", pid, "-r", vrrpPid, "-f", configFile(folder)]);
  if (!(await pollUntil(() => runsWith(folder, config), START_MS, LOOK_MS)))
    throw new Error("keepalived has ended at its start");
}

/** A holder that ends tells the others, and one of them takes the address at once. */
export async function endKeepalived(folder: string): Promise<void> {
  const find = (): ReturnType<typeof findProcesses> =>
    findProcesses((words) => words.at(-1) === configFile(folder) && words.at(-2) === "-f");
  for (const { pid } of await find()) sendSignal(pid, "SIGTERM");
  if (await pollUntil(async () => (await find()).length === 0, END_MS, 5 * LOOK_MS)) return;
  for (const { pid } of await find()) await killProcess(pid);
}
