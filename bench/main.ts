import { spawnSync } from "node:child_process";
import { cpus } from "node:os";
import { outputOf } from "../io/programs.ts";
import { refuse } from "./arguments.ts";
import { say } from "./runtime/machine.ts";

/**
 * Measures the figures of docs/performance.md on this build, one benchmark after the other. Needs
 * root and a quiet machine, and takes about three hours. Fails if a part fails or misses a goal.
 *
 *     npm run bench -- [PART…]
 *
 * The network and updates need servers with their own kernels: see bench/servers.ts.
 */
const PARTS: Readonly<Record<string, string>> = {
  deploy: "bench:deploy",
  "slow-link": "bench:deploy -- --rounds 1 --link-mbits 20",
  push: "bench:push",
  command: "bench:command -- --rounds 20",
  stack: "compare:swarm -- --only large --sizes 20,200",
  compose: "bench:take-over",
  clone: "bench:data -- --only clone --large-mb 2000",
  data: "bench:data -- --only operations",
  plug: "bench:plug -- --faults power",
  mirror: "bench:mirror",
  "sick-servers": "bench:plug -- --faults sick --builds this",
  loss: "bench:loss -- --swarm --rounds 3 --swarm-rounds 3 --only loss.*node$",
  failover: "bench:failover -- --kills 20 --cuts 8 --transfers 10 --etcd-kills 5",
  consensus: "bench:consensus -- --systems orch,api,etcd --clients 16,128 --seconds 2",
  ingress: "bench:ingress -- requests --rounds 3 --seconds 2",
  "ingress-3": "bench:ingress -- requests --rounds 3 --seconds 2 --haproxy-3",
  "sick-tasks": "bench:ingress -- sick",
  idle: "bench:idle",
  nodes: "bench:scale -- --processes 30",
  logs: "bench:logs -- --megabytes 100 --rounds 3",
};

const names = Object.keys(PARTS);
const chosen = process.argv.length > 2 ? process.argv.slice(2) : names;
if (!chosen.every((name) => names.includes(name))) refuse(`The parts are ${names.join(", ")}`);
if (process.getuid?.() !== 0) refuse("These benchmarks need root, because they start engines");

const describe = ["describe", "--always", "--dirty", "--exclude=*"];
const build = (await outputOf("git", describe)).trim();
say(`Build ${build}, on ${cpus().length} cores of ${cpus()[0]?.model ?? "an unknown processor"}`);
for (const [name, script] of Object.entries(PARTS).filter(([each]) => chosen.includes(each))) {
  say(`\n== ${name}: npm run ${script}`);
  const begunS = process.uptime();
  const { status } = spawnSync("npm", ["run", "-s", ...script.split(" ")], { stdio: "inherit" });
  say(`\n${name} took ${Math.round(process.uptime() - begunS)} s.`);
  if (status === 0) continue;
  say(`\n${name} has failed, or has missed a goal.`);
  process.exitCode = 1;
}
