import { join } from "node:path";
import type { LocalView } from "../../contract/local.ts";
import { IMAGE } from "../../test/fixtures/machine-image.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";
import { installOrch, packCheckout } from "../../test/fixtures/servers/orch.ts";
import type { Server } from "../../test/fixtures/servers/server.ts";
import { run } from "../../test/fixtures/switch.ts";
import { need } from "../../test/needs/need.ts";
import { restic18Program } from "../../test/needs/newer.ts";
import { say } from "../runtime/machine.ts";

/* The cluster of the benchmark. Each job has the one volume `data`. */

export const STEP_S = 900;
export const IDLE: object = { image: IMAGE, command: ["sleep", "3600"], stop_signal: "SIGKILL" };
const NODE = "/proc/$(systemctl show --value -p MainPID orch)";

/** The first two servers keep their ext4, and a third gets XFS. */
export async function formCluster(lab: Lab): Promise<void> {
  const third = lab.servers[2];
  if (third !== undefined) {
    need("mkfs.xfs");
    await third.powerOff();
    run("mkfs.xfs", "-qf", join(third.folder, "disk.img"));
  }
  const [file] = await Promise.all([packCheckout(lab.folder), third?.powerOn()]);
  await Promise.all([
    installOrch(lab.laptop, file),
    ...lab.servers.map((each) => each.install("rsync")),
    // This is the restic of Debian 13. That of Debian 12 cannot restore a file with its holes.
    ...lab.servers.map((each) => each.put(restic18Program(), "/usr/local/bin")),
  ]);
  await lab.laptop.sh(`orch node add ${lab.servers.map(({ name }) => `root@${name}`).join(" ")}`);
}

/** Runs a service whose volume is mounted at `target`, and brings it to the first server. */
export async function deploy(
  lab: Lab,
  job: string,
  service: object,
  target: string,
): Promise<void> {
  await submit(lab, job, { ...service, volumes: [`data:${target}`] });
  await move(lab, job, lab.server(1));
  await prune(lab);
}

export function submit(lab: Lab, job: string, main: object, keys: object = {}): Promise<string> {
  // The default limit of copies is below what the servers can send.
  const volumes = { data: { "x-orch": { bandwidth: "10G", ...keys } } };
  const compose = JSON.stringify({ services: { main }, volumes });
  return lab.laptop.sh(`orch run --name ${job} -`, compose, STEP_S);
}

export function orch(lab: Lab, words: string): Promise<string> {
  return lab.server(1).sh(`orch ${words}`, "", STEP_S);
}

export function move(lab: Lab, job: string, to: Server): Promise<string> {
  return orch(lab, `volume move ${job}_data ${to.name}`);
}

/** Deletes the older data, which would spare the next transfer most of its work. */
export function prune(lab: Lab): Promise<string> {
  return orch(lab, "volume prune --yes");
}

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const begunMs = performance.now();
  await work();
  return (performance.now() - begunMs) / 1000;
}

/** Runs `work`, and says what it did to the nodes. */
export async function watched(lab: Lab, work: () => Promise<void>): Promise<void> {
  const onAll = (script: string): Promise<number[]> =>
    Promise.all(lab.servers.map(async (each) => Number(await each.sh(script))));
  const memoryMib = (field: string): Promise<number[]> =>
    onAll(`awk '/${field}/ {print int($2 / 1024)}' ${NODE}/status`);
  const term = async (): Promise<number> =>
    (await lab.server(1).get<LocalView>("/debug/raft")).term;
  await onAll(`echo 5 >${NODE}/clear_refs`);
  const [firstTerm, before] = [await term(), await memoryMib("VmRSS")];
  await work();
  const [elections, most] = [(await term()) - firstTerm, await memoryMib("VmHWM")];
  say(
    `  ${elections} elections; the nodes had ${before.join(", ")} MiB, and at most ${most.join(", ")} MiB`,
  );
}
