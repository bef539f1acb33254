import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { ownHost } from "../fixtures/loopback.ts";
import { type ReleasedCluster, withProcessCluster } from "./released-cluster.ts";
import { Surface } from "./surface-list.ts";

/** Runs every command of one build's CLI against three real nodes of the same or another build. */

const RECEIVER_PORT = 5001;

const COMPOSE = `name: shop
services:
  web:
    command: [sh, -c, "echo hello; exec sleep 300"]
    ports: ["8080"]
    stop_grace_period: 1s
    deploy: {placement: {constraints: [node.name == n1]}}
`;

interface Step {
  /** The command, then a bar, then its arguments. */
  readonly line: string;
  /** The exit code, if it is not 0. */
  readonly exit?: number;
  /** Whether the command runs until it is interrupted. */
  readonly isEndless?: true;
}

const REGISTRY = `${ownHost()}:5000`;

const LINES: readonly (Step | string)[] = [
  "version",
  "run | compose.yaml",
  "ps",
  "status",
  "logs | shop.web",
  "events",
  "job ls",
  "job status | shop",
  "job inspect | shop",
  "job export | shop",
  "plan | compose.yaml",
  "task inspect | shop.web.1",
  "why | shop.web.1",
  "why-not | shop.web.1 n2",
  "stats | --no-stream",
  "exec | shop.web.1 true",
  "cp | compose.yaml shop.web.1:copy.yaml",
  { line: "port-forward | shop.web.1 0:8080", isEndless: true },
  "service ls",
  "network ls",
  "network check | shop.web.1 web",
  "volume ls",
  "snapshot ls | shop",
  "volume prune | --yes",
  // These need containers or the overlay, so they only get as far as the node's refusal.
  { line: "volume inspect | shop_data", exit: 1 },
  { line: "volume rm | shop_data --yes", exit: 1 },
  { line: "volume forget | shop_data", exit: 1 },
  { line: "volume move | shop_data n2", exit: 1 },
  { line: "volume copy | shop_data", exit: 1 },
  { line: "volume recover | shop_data --yes", exit: 1 },
  { line: "volume restore | shop_data --yes", exit: 1 },
  { line: "volume cancel | shop_data", exit: 1 },
  { line: "volume accept | shop_data", exit: 1 },
  { line: "snapshot create | shop", exit: 1 },
  { line: "snapshot restore | shop --yes", exit: 1 },
  { line: "snapshot rm | shop 1", exit: 1 },
  { line: "job clone | shop stage", exit: 1 },
  { line: "job allow | shop outbound", exit: 1 },
  { line: "job deny | shop outbound", exit: 1 },
  { line: "job promote | shop", exit: 1 },
  { line: "network inspect | shop_default", exit: 1 },
  { line: "attach | shop.web.1", exit: 1 },
  "config set | app compose.yaml",
  "config get | app",
  "config ls",
  "secret set | key compose.yaml",
  "secret ls",
  `registry login | ${REGISTRY} -u me --password-stdin`,
  "registry ls",
  "token create | ci --role deploy --job shop",
  "token ls",
  "token ca",
  "notify add | chat RECEIVER",
  "notify test | chat",
  "notify mute | 1h",
  "notify ls",
  "backup ls",
  "cluster backup | backup.jsonl --passphrase-file passphrase",
  "config rm | app",
  "cluster restore | backup.jsonl --passphrase-file passphrase",
  "secret rm | key",
  "token revoke | ci",
  "notify rm | chat",
  "key rotate",
  `registry logout | ${REGISTRY}`,
  "node ls",
  "node inspect | n1",
  "node token",
  "node label | n1 tier=web",
  "node cordon | n3",
  "node uncordon | n3",
  "node drain | n3",
  "node undrain | n3",
  "node rename | n3 renamed",
  "node rename | renamed n3",
  "node demote | n3 --force",
  "node promote | n3",
  "rebalance",
  "cluster finalize",
  "cluster degraded",
  "doctor",
  "context add | lab unix://FOLDER/n1/orch.sock",
  "context use | lab",
  "context ls",
  "context rm | lab",
  "image ls",
  "ingress status",
  "domain ls",
  "cert ls",
  "task run | shop.web true",
  "page unpublish",
  "ingress disable | --yes",
  // The tour has no image, certificate, schedule or backup target, so these are refused too.
  { line: "image rm | shop:1", exit: 1 },
  { line: "cert ca", exit: 1 },
  { line: "cert renew | shop.test", exit: 1 },
  { line: "cert rm | shop.test --yes", exit: 1 },
  { line: "backup run | far", exit: 1 },
  { line: "backup accept | far", exit: 1 },
  { line: "backup files | shop_data", exit: 1 },
  { line: "backup verify | far", exit: 1 },
  { line: "backup rm | far", exit: 1 },
  { line: "job trigger | shop.web", exit: 1 },
  "cluster status",
  "cluster release",
  "cluster transfer | n1",
  "task restart | shop.web.1",
  "scale | shop.web=2",
  "job history | shop",
  "job diff | shop",
  "rollback | shop",
  "restart | shop.web --no-wait",
  "task stop | shop.web.1",
  "stop | shop",
  "start | shop",
  "job rm | shop --force",
  "up | compose.yaml",
  "job rename | shop store --yes",
  "down | --yes",
  "node leave | n3",
  "node rm | n2 --force",
];
const STEPS = LINES.map((each): Step => (typeof each === "string" ? { line: each } : each));

const LEFT_OUT: readonly string[] = [
  // These run or stop a node of the CLI's own build, so they never meet another build's API.
  "node init",
  "node join",
  "node start",
  "node rejoin",
  "node stop",
  "cluster recover",
  "node doctor",
  "node install-upgrade",
  "node uninstall",
  "dev",
  // These are other names of commands in the tour.
  "job scale",
  "job restart",
  "job rollback",
  "why-unreachable",
  // These ask no node, or only what other commands ask too.
  "completion",
  "help",
  "ui",
  // These need a Swarm, Docker, HAProxy, restic or whole servers. Their own drills run them.
  "import swarm",
  "build",
  "image push",
  "ingress enable",
  "page publish",
  "cert add",
  "domain logs",
  "backup add",
  "node add",
  "node reboot",
  "cluster upgrade",
];

/** Whether the tour runs this command, or has a reason to leave it out. */
export function isToured(command: string): boolean {
  const toured = STEPS.map(({ line }) => line.split(" | ")[0]);
  return [...toured, ...LEFT_OUT].some((each) => command === `orch ${each}`);
}

export interface Tour {
  /** The fields that each command printed. Empty without `json`. */
  readonly fields: Surface;
  /** What the commands said that ended with an unexpected code, by command. */
  readonly failures: Readonly<Record<string, string>>;
  /** The backup that the tour wrote. Empty if it wrote none. */
  readonly backup: string;
}

interface TourOptions {
  readonly cliBuild: string;
  /** The commands that the CLI has, such as `orch job ls`. The tour leaves out all others. */
  readonly commands: readonly string[];
  readonly json: boolean;
  /** The backup to restore if the tour writes none. */
  readonly backup?: string;
  /** The build that writes and restores the backup, if that is not `cliBuild`. */
  readonly backupBuild?: string;
}

/** A whole tour needs three nodes, and leaves only the first one in the cluster. */
export async function tour(cluster: ReleasedCluster, options: TourOptions): Promise<Tour> {
  const { cliBuild, commands, json, backup = "", backupBuild = cliBuild } = options;
  const host = ownHost();
  const receiver = createServer((_, answer) => answer.end()).listen(RECEIVER_PORT, host);
  try {
    const fields = new Surface();
    const failures: Record<string, string> = {};
    const backupFile = join(cluster.folder, "backup.jsonl");
    writeFileSync(backupFile, backup);
    writeFileSync(join(cluster.folder, "passphrase"), "the passphrase of the tour");
    writeFileSync(join(cluster.folder, "compose.yaml"), COMPOSE);
    for (const step of STEPS) {
      const line = step.line.replace("RECEIVER", `http://${host}:${RECEIVER_PORT}/`);
      const [command = "", rest = ""] = line.replace("FOLDER", cluster.folder).split(" | ");
      if (!commands.includes(`orch ${command}`)) continue;
      const words = `--timeout=30s ${json ? "--json" : ""} ${command} ${rest}`.trim().split(/ +/);
      const build = rest.startsWith("backup.jsonl") ? backupBuild : cliBuild;
      const { code, stdout, stderr } = await cluster.run(build, words, step.isEndless);
      const isExpected = step.isEndless ? stdout !== "" : code === (step.exit ?? 0);
      if (!isExpected) failures[command] = `exit ${code}: ${stderr}`;
      else if (json) fields.add(`json orch ${command}`, ...fieldsOf(stdout));
    }
    return { fields, failures, backup: readFileSync(backupFile, "utf8") };
  } finally {
    receiver.close();
  }
}

/** The fields at the top of a command's JSON. The OpenAPI document describes those below. */
function fieldsOf(stdout: string): readonly string[] {
  const [first = ""] = /^[[{]\n/.test(stdout) ? [stdout] : stdout.split("\n");
  if (!/^[[{]/.test(first)) return [];
  const value: object = JSON.parse(first);
  if (!Array.isArray(value)) return Object.keys(value);
  return value.flatMap((item: object) => Object.keys(item).map((key) => `[].${key}`));
}

/** Starts a node of this build, and returns its metrics with their types and labels. */
export async function metricsOf(build: string): Promise<Surface> {
  return withProcessCluster(build, 1, async (cluster) =>
    metricsIn((await cluster.node(1).request("/metrics", { timeoutMs: 60_000 })).text),
  );
}

function metricsIn(metrics: string): Surface {
  const surface = new Surface();
  for (const [, name, type = ""] of metrics.matchAll(/^# TYPE (\w+) (\w+)$/gm))
    surface.add(`metric ${name}`, type);
  for (const [, name, labels = ""] of metrics.matchAll(/^(\w+)\{(.*)\}/gm)) {
    for (const [, label] of labels.matchAll(/(\w+)="/g))
      surface.add(`metric ${name}`, `label ${label}`);
  }
  return surface;
}
