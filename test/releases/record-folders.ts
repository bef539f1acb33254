import { once } from "node:events";
import { cpSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { basename, join } from "node:path";
import type { TaskView } from "../../contract/tasks.ts";
import { startPrivateEngine } from "../fixtures/docker-engine.ts";
import { need } from "../needs/need.ts";
import { PASSPHRASE, SECRET } from "./recorded.ts";
import { ReleasedCluster, until } from "./released-cluster.ts";

/** Lets real nodes of a release write data folders and a backup. This needs root. */

const FLAGS = ["--label", "zone=a", "--datacenter", "north"];

function shop(format: number, replicas: number): string {
  // No registry is asked about an image that is never pulled.
  const image = `image: "shop:1", command: [sleep, "3600"], stop_grace_period: 0s${format === 1 ? "" : ", pull_policy: never"}`;
  const later = `
  report: {${image}, secrets: [db], configs: [motd], x-orch: {schedule: "@yearly"}}
secrets: {db: {external: true}}
configs: {motd: {external: true}}`;
  return `
name: shop
volumes: {data: {}}
services:
  web: {${image}, ports: ["80"], environment: {A: b}, deploy: {replicas: ${replicas}}}
  db: {${image}, volumes: ["data:/data"]}
  idle: {${image}, deploy: {placement: {constraints: ["node.labels.zone == a"]}}}${format === 1 ? "" : later}
`;
}

const BLOG = `
name: blog
volumes: {posts: {}}
secrets: {logins: {external: true}}
services:
  web:
    image: "shop:1"
    pull_policy: never
    command: [sh, -c, "echo hello > /posts/first; exec sleep 3600"]
    stop_grace_period: 0s
    volumes: ["posts:/posts"]
    x-orch: {domain: [{name: blog.test/admin, port: 80, password: logins}]}
`;

/** Leaves out the sockets, the files of running tasks, and images, which have others' programs. */
function isStored(path: string): boolean {
  return !/\.sock$|^(runtime|artifacts)$/.test(basename(path));
}

async function fill(cluster: ReleasedCluster, format: number): Promise<void> {
  for (const [name, content] of Object.entries({ gone: "x", motd: "hello" }))
    await cluster.orch(["config", "set", name, "-"], content);
  await cluster.orch(["config", "rm", "gone"]);
  if (format > 1) await fillLaterTables(cluster);
  if (format > 3) await fillLevel3(cluster);
  for (const replicas of [2, 4])
    await cluster.orch(["run", "-", "--timeout", "60s"], shop(format, replicas));
  await cluster.orch(["stop", "shop.idle"]);
  await until("all tasks have settled", async () => {
    const tasks = await cluster.node(1).get<TaskView[]>("/v1/tasks");
    return tasks.length === 5 && tasks.every(({ state }) => state === "running");
  });
  if (format > 4) await fillLevel4(cluster);
  // This write makes the followers store the reports before it.
  await cluster.orch(["config", "set", "motd", "-"], "hello again");
}

async function fillLaterTables(cluster: ReleasedCluster): Promise<void> {
  await cluster.orch(["secret", "set", "db", "-"], SECRET);
  const registry = createServer((_, answer) => answer.end("{}")).listen(0, "127.0.0.1");
  await once(registry, "listening");
  try {
    const address = registry.address();
    const host = `127.0.0.1:${typeof address === "object" ? address?.port : ""}`;
    await cluster.orch(["registry", "login", host, "-u", "ci", "--password-stdin"], SECRET);
  } finally {
    registry.close();
  }
}

async function fillLevel3(cluster: ReleasedCluster): Promise<void> {
  const lines = [
    "token create ci --role deploy --job shop --allow domain=shop.test --expires 30d",
    "token create gone --role view",
    "token revoke gone",
    `notify add chat http://${cluster.node(1).listen}/ --no-test`,
    "notify mute 1d",
    ...(cluster.nodes.length > 1 ? ["node demote n4 --force", "key rotate"] : []),
  ];
  for (const line of lines) await cluster.orch(line.split(" "));
}

async function fillLevel4(cluster: ReleasedCluster): Promise<void> {
  await cluster.orch(["secret", "set", "logins", "-"], `anna:${SECRET}`);
  await cluster.orch(["run", "-", "--timeout", "60s"], BLOG);
  const lines = [
    "snapshot create blog",
    "job rename blog journal --yes",
    "cluster degraded report",
  ];
  for (const line of lines) await cluster.orch(line.split(" "));
}

/**
 * Writes the folders `one/n1` and `three/n1` to `three/n4` into `into`, and a backup to `backup`.
 * The fourth node is a worker without a log.
 */
export async function recordFolders(
  build: string,
  format: number,
  into: string,
  backup: string,
): Promise<void> {
  need("rsync");
  for (const [name, voters] of Object.entries({ one: 1, three: 3 })) {
    const engine = await startPrivateEngine();
    const cluster = new ReleasedCluster(build, { DOCKER_HOST: engine.host });
    try {
      await engine.importBusybox("shop:1");
      for (let n = 0; n < voters; n++) await cluster.add(...FLAGS);
      await cluster.voting(voters);
      if (voters > 1) await cluster.add(...FLAGS, "--no-vote");
      await fill(cluster, format);
      writeFileSync(join(cluster.folder, "passphrase"), PASSPHRASE);
      const sealed = format === 1 ? [] : ["--passphrase-file", "passphrase"];
      if (voters === 1)
        writeFileSync(backup, await cluster.orch(["cluster", "backup", "-", ...sealed]));
      await cluster.end("SIGKILL");
      for (const node of cluster.nodes)
        cpSync(node.dataDir, join(into, name, node.name), { recursive: true, filter: isStored });
    } finally {
      await cluster.remove();
      await engine.stop();
    }
  }
}
