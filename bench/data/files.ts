import { json } from "node:stream/consumers";
import { get } from "node:http";
import { z } from "zod";
import { operationSchema } from "../../contract/data/volume-data.ts";
import { whileWaiting } from "../../io/waits.ts";
import { assert, present } from "../../lib/assert.ts";
import { RSYNC_FLAGS } from "../../runtime/data/rsync.ts";
import type { Phase } from "../../state/data/records.ts";
import { detailsOf, folderOf } from "../../test/fixtures/databases/volumes.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";
import { NODE_SOCKET } from "../../test/fixtures/servers/server.ts";
import { say } from "../runtime/machine.ts";
import { writeSmallFiles } from "./shapes.ts";
import { deploy, IDLE, move, orch, secondsOf, STEP_S, watched } from "./site.ts";

const LOOK_MS = 100;

export async function measureFirstCopy(lab: Lab, sizeMb: number): Promise<void> {
  const [source, folder] = [lab.server(1), folderOf("bulk")];
  await deploy(lab, "bulk", IDLE, "/data");
  await source.sh(`cd ${folder}; head -c ${sizeMb}MB /dev/urandom | split -b 100MB; sync -f .`);
  let sendS = 0;
  await watched(lab, async () => {
    const spentS = await phasesOf(lab, orch(lab, "volume copy bulk_data"));
    sendS = spentS("send");
    say(
      `First copy of ${sizeMb} MB: captured in ${spentS("capture").toFixed(1)} s, and sent in ${sendS.toFixed(1)} s`,
    );
  });
  const [copy] = (await detailsOf(lab, "bulk")).copies;
  const target = present(
    lab.servers.find(({ name }) => name === copy?.nodeName),
    "a server has the copy",
  );
  await target.put(lab.laptop.path("/root/.ssh"));
  const sshS = await secondsOf(() =>
    target.sh(`rsync ${RSYNC_FLAGS.join(" ")} s1:${folder}/ /var/by-ssh; sync -f /var`, "", STEP_S),
  );
  await target.sh("rm -r /var/by-ssh");
  say(
    `  rsync over ssh, with a flush: ${sshS.toFixed(1)} s; orch sends at ${(sshS / sendS).toFixed(2)} of its speed (goal: 0.8)`,
  );
}

export async function measureSmallFiles(lab: Lab, count: number): Promise<void> {
  const [source, target, folder] = [lab.server(1), lab.server(2), folderOf("many")];
  await deploy(lab, "many", IDLE, "/data");
  writeSmallFiles(source, folder, count);
  await source.sh("sync -f /var");
  await watched(lab, async () => {
    const spentS = await phasesOf(lab, move(lab, "many", target));
    const stoppedS = spentS("stop") + spentS("final") + spentS("install");
    say(
      `A move of ${count} small files: ${spentS("precopy").toFixed(1)} s while the service ran, and ${stoppedS.toFixed(1)} s while it was stopped`,
    );
  });
  assert(
    Number(await target.sh(`find ${folder} -type f | wc -l`)) === count,
    "all files have arrived",
  );
}

/** Follows the operation of a command. Returns a function that gives the seconds of each phase. */
async function phasesOf(lab: Lab, command: Promise<unknown>): Promise<(phase: Phase) => number> {
  const request = {
    socketPath: lab.server(3).path(NODE_SOCKET),
    path: "/v1/volume-operations",
    agent: false,
  };
  const spentMs = new Map<Phase, number>();
  let lastMs = performance.now();
  for await (const nowMs of whileWaiting(command, () => performance.now(), LOOK_MS)) {
    // A program for each look would take processor time from the transfer.
    const body = await new Promise((resolve, reject) => {
      get(request, (answer) => resolve(json(answer))).on("error", reject);
    });
    for (const { phase, finishedAt } of z.array(operationSchema).parse(body))
      if (finishedAt === null) spentMs.set(phase, (spentMs.get(phase) ?? 0) + nowMs - lastMs);
    lastMs = nowMs;
  }
  return (phase) => (spentMs.get(phase) ?? 0) / 1000;
}
