import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { renderTable } from "../../cli/output/table.ts";
import { present } from "../../lib/assert.ts";
import { submit } from "../../test/chaos/jobs.ts";
import { spawnOrch } from "../../test/fixtures/orch-process.ts";
import { residentMib } from "../consensus/processes.ts";
import {
  composeFile,
  type Machine,
  removeJob,
  runOrch,
  say,
  talkingTo,
  timeUntil,
} from "./machine.ts";

const OUTPUTS = [
  { lineBytes: 200, bytes: 100e6 },
  { lineBytes: 4000, bytes: 500e6 },
];
/** How long the slow reader pauses. No process may buffer the output in the meantime. */
const PAUSE_MS = 10_000;
const HEADER = ["", "MB/s", "most MiB: task's node", "other node", "command"];

/** Prints how fast the output of a container is read, and how much memory that takes. */
export async function measureLogs(machine: Machine): Promise<void> {
  const { docker, cluster, engine, node, other } = machine;
  for (const { lineBytes, bytes } of OUTPUTS) {
    const script = `busybox yes ${"x".repeat(lineBytes - 1)} | busybox head -n ${bytes / lineBytes}`;
    const logging = { driver: "json-file", options: { "max-size": "2g" } };
    const file = composeFile({ command: ["sh", "-c", script], logging });
    await timeUntil(docker, "die", 1, () => submit(cluster, "loud", file));
    const [container] = await docker.listContainers({ all: true });
    const words = ["-H", `unix://${engine.socketPath}`, "logs", present(container, "it ran").Id];
    const orchLogs = (): ChildProcess =>
      spawnOrch(["logs", "-q", "loud"], talkingTo(other), "pipe", other.plan.launcher);
    const rows = [
      ["docker logs", ...(await read(machine, spawn("docker", words), bytes, 0))],
      ["orch logs on another node", ...(await read(machine, orchLogs(), bytes, 0))],
      ["the same after a pause", ...(await read(machine, orchLogs(), bytes, PAUSE_MS))],
    ];
    say(`\n${bytes / 1e6} MB of output in lines of ${lineBytes} bytes`);
    say(renderTable(HEADER, rows, null).join("\n"));
    await runOrch(node, ["stop", "loud"]);
    await removeJob(machine, "loud");
  }
}

/**
 * Reads the output of a command, and returns the measurements. Throws unless the output is `bytes`
 * bytes long.
 */
async function read(
  { node, other }: Machine,
  command: ChildProcess,
  bytes: number,
  pauseMs: number,
): Promise<string[]> {
  const pids = [node.pid, other.pid, present(command.pid, "it was started")];
  let mostMib = pids.map(() => 0);
  const sampler = setInterval(() => {
    mostMib = pids.map((pid, at) => Math.max(mostMib[at] ?? 0, residentMib([pid])));
  }, 100);
  command.on("exit", () => clearInterval(sampler)).stderr?.pipe(process.stderr);
  const closed = once(command, "close");
  await delay(pauseMs);
  const beginMs = performance.now();
  let got = 0;
  command.stdout?.on("data", (chunk: Buffer) => (got += chunk.length));
  await closed;
  if (got !== bytes) throw new Error(`${command.spawnfile} printed ${got} of ${bytes} bytes`);
  return [bytes / 1000 / (performance.now() - beginMs), ...mostMib].map((each) => each.toFixed(0));
}
