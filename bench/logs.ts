import { spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { parseArgs } from "node:util";
import { pollUntil } from "../io/waits.ts";
import { present } from "../lib/assert.ts";
import { orNull } from "../lib/errors.ts";
import { bound, ProcessCluster } from "../test/fixtures/process-cluster.ts";
import { count, refuse } from "./arguments.ts";
import { median } from "./consensus/numbers.ts";
import { install } from "./installation.ts";
import { say } from "./runtime/machine.ts";

/**
 * Lets tasks print much output and end. Then searches it with `orch logs --grep`, in turns with
 * `zstdgrep` on the node's own files. Fails if orch takes more than twice as long.
 *
 *     npm run bench:logs -- [--megabytes 100,1000] [--rounds 5] [--orch COMMAND]
 */
const GOAL = 2;
/** A task prints less than its rotation keeps. */
const TASK_MB = 20;
const NEEDLE = "payment 4711 was refused";

const { values } = parseArgs({
  options: {
    megabytes: { type: "string", default: "100,1000" },
    rounds: { type: "string", default: "5" },
    orch: { type: "string" },
  },
});
const sizesMb = values.megabytes.split(",").map((word) => count(word, "--megabytes"));
const rounds = count(values.rounds, "--rounds") || refuse("--rounds must be at least 1");
bound(900_000);

const launcher = values.orch ?? (await install());
const flags = ["--log-max-size", "4g"];
const cluster = await ProcessCluster.start({
  nodes: 1,
  flags,
  parent: null,
  places: null,
  docker: null,
  launcher,
});
const node = present(cluster.nodes[0], "the cluster has a node");
const env = {
  PATH: process.env["PATH"],
  HOME: cluster.folder,
  ORCH_HOST: `unix://${join(node.dataDir, "orch.sock")}`,
};

/** Lines like those of a web server, of which one has the needle. */
function sampleOutput(): string {
  const lines = [`ERROR ${NEEDLE}\n`];
  for (let n = 0, bytes = 0; bytes < TASK_MB * 1e6; n++) {
    const [id, tookMs] = [Math.random().toString(16).slice(2), Math.floor(Math.random() * 900)];
    const line = `INFO request=${id} 10.0.${n % 200}.${tookMs % 250} GET /orders/${n} status=200 took=${tookMs}ms agent="Mozilla/5.0 (X11; Linux)"\n`;
    bytes += line.length;
    lines.push(line);
  }
  return lines.toReversed().join("");
}

function memoryMib(pid: number | undefined, field: "VmHWM" | "VmRSS"): number {
  const status = orNull(() => readFileSync(`/proc/${pid}/status`, "utf8")) ?? "";
  return Math.round(Number(new RegExp(`${field}:\\s*(\\d+)`).exec(status)?.[1] ?? 0) / 1024);
}

async function run(
  [program = "", ...words]: readonly string[],
  matches: number,
): Promise<{ ms: number; mib: number }> {
  const startMs = performance.now();
  const child = spawn(program, words, { env, stdio: ["ignore", "pipe", "ignore"] });
  let mib = 0;
  const watch = setInterval(() => (mib = Math.max(mib, memoryMib(child.pid, "VmHWM"))), 10);
  const [found] = await Promise.all([text(child.stdout), once(child, "exit")]);
  clearInterval(watch);
  if (child.exitCode !== 0 || found.split(NEEDLE).length - 1 !== matches)
    throw new Error(`${program} did not find the ${matches} lines`);
  return { ms: performance.now() - startMs, mib };
}

const sample = join(cluster.folder, "sample.txt");
writeFileSync(sample, sampleOutput());
for (const sizeMb of sizesMb) {
  const [job, replicas] = [`mb${sizeMb}`, Math.ceil(sizeMb / TASK_MB)];
  const inArchive = (name: string): string[] =>
    globSync(join(node.dataDir, "output", job, "*", name));
  await node.put(job, {
    services: { web: { command: ["cat", sample], restart: "no", deploy: { replicas } } },
  });
  if (!(await pollUntil(() => inArchive("about.json").length === replicas, 600_000, 500)))
    throw new Error("The node did not save the output");
  const files = inArchive("*.zst");
  const packedMb = files.reduce((sum, path) => sum + statSync(path).size, 0) / 1e6;
  // One stream is the fastest way to use zstdgrep, which starts two programs for each file.
  const whole = join(cluster.folder, `${job}.zst`);
  writeFileSync(whole, Buffer.concat(files.map((path) => readFileSync(path))));
  const beforeMib = memoryMib(node.pid, "VmRSS");
  // This resets the peak.
  writeFileSync(`/proc/${node.pid}/clear_refs`, "5");
  const samples = [];
  for (let round = 0; round <= rounds; round++) {
    const orch = await run([launcher, "logs", job, "--grep", NEEDLE], replicas);
    const peer = await run(["zstdgrep", "-F", NEEDLE, whole], replicas);
    // The first round fills the caches.
    if (round > 0) samples.push({ orch, peer });
  }
  const orchMs = median(samples.map(({ orch }) => orch.ms));
  const peerMs = median(samples.map(({ peer }) => peer.ms));
  say(
    `${replicas * TASK_MB} MB of ${replicas} tasks, ${packedMb.toFixed(0)} MB in ${files.length} files:`,
  );
  say(
    `  orch logs --grep ${orchMs.toFixed(0)} ms, zstdgrep ${peerMs.toFixed(0)} ms: ${(orchMs / peerMs).toFixed(2)} times (goal: ${GOAL})`,
  );
  say(
    `  peak memory: CLI ${Math.max(...samples.map(({ orch }) => orch.mib))} MiB, node ${memoryMib(node.pid, "VmHWM")} MiB (${beforeMib} MiB before)`,
  );
  if (orchMs > GOAL * peerMs) process.exitCode = 1;
}
process.exit();
