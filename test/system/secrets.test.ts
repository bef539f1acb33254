import { spawnSync } from "node:child_process";
import { globSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { connect } from "../../runtime/docker/client.ts";
import { runtimeFolder } from "../../runtime/engines.ts";
import { secretFolder } from "../../runtime/file-store.ts";
import { type DockerEngine, startDockerEngine } from "../fixtures/docker-engine.ts";
import { openedFile } from "../fixtures/opened-files.ts";
import { patient, RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

const IMAGE = "orch-test/files:1";
const SECRET = "hunter2-äöü-x7Qp9\n";
const OWN = "own-secret-k3Jw8";
const PUBLIC = "everybody may read this config";

/** A server that shows its own files. It prints nothing, so no log can contain a secret. */
const site = (config: string): string => `
services:
  web:
    image: ${IMAGE}
    command: [httpd, -f, -p, "8080", -h, /]
    ports: ["8080"]
    stop_grace_period: 0s
    configs: [{source: app, target: /etc/app.conf}]
    secrets: [db, {source: own, target: token, uid: "7", mode: "0400"}]
    deploy: {replicas: 4, update_config: {parallelism: 0, monitor: 0s, order: stop-first}, restart_policy: {delay: 100ms}}
configs: {app: {content: "${config}"}}
secrets: {db: {external: true}, own: {content: "${OWN}"}}
`;

const CANARY = "canary-9q";
const WITH_PASSWORDS = `
name: vault
services:
  db:
    image: ${IMAGE}
    command: [sh, -c, "exec sleep 600 # ${CANARY}"]
    stop_grace_period: 0s
    environment: {STRIPE_SK: ${CANARY}}
    labels: {key: ${CANARY}}
    healthcheck: {test: "true ${CANARY}", interval: 1s}
`;

let engine: DockerEngine | null = null;
let cluster: RealCluster | null = null;

beforeAll(async () => {
  engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
  const { address } = engine;
  const host = address.kind === "socket" ? `unix://${address.path}` : `tcp://${address.host}`;
  cluster = await RealCluster.start({
    nodes: 3,
    spare: 1,
    flags: ["--driver", "docker"],
    environment: { DOCKER_HOST: host },
  });
  const { token } = await cluster.node(1).get<{ token: string }>("/v1/nodes/token");
  cluster.node(4).spawn("join", cluster.node(1).listen, "--token", token, "--no-vote");
  await cluster.node(4).ready();
});

afterAll(async () => {
  for (const id of await containers().catch(() => []))
    await docker().getContainer(id).remove({ force: true });
  await cluster?.stop();
  await engine?.stop();
});

function docker(): ReturnType<typeof connect> {
  return connect(present(engine, "an engine runs").address);
}

async function containers(of: readonly RealNode[] = cluster?.nodes ?? []): Promise<string[]> {
  const ids = new Set(of.map(({ id }) => id));
  const all = await docker().listContainers({ all: true });
  return all.filter(({ Labels }) => ids.has(Labels["orch.node"] ?? "")).map(({ Id }) => Id);
}

async function fileOf(task: TaskView, path: string): Promise<string> {
  const { address, host } = present(task.ports[0], `${task.slot} has a port`);
  const signal = AbortSignal.timeout(2_000);
  return (await fetch(`http://${address}:${host}${path}`, { signal })).text();
}

/** Waits until all four tasks run and have exactly these files. */
function served(asked: RealNode, config: string): Promise<readonly TaskView[]> {
  return vi.waitFor(async () => {
    const tasks = await asked.get<TaskView[]>("/v1/tasks?job=site");
    expect(tasks.map(({ state, message }) => `${state} ${message}`)).toEqual(
      tasks.map(() => "running "),
    );
    expect(tasks).toHaveLength(4);
    for (const task of tasks) {
      expect(await fileOf(task, "/etc/app.conf")).toBe(config);
      expect(await fileOf(task, "/run/secrets/db")).toBe(SECRET);
    }
    return tasks;
  }, patient);
}

/** The files under `folder` that contain `text`, either plain or in an encoding that orch uses. */
function leaks(folder: string, text: string): string {
  const bytes = Buffer.from(text.trim());
  const encodings = ["base64", "base64url", "hex"] as const;
  const forms = [text.trim(), ...encodings.map((each) => encoded(bytes, each))];
  const words = forms.flatMap((form) => ["-e", form]);
  const plain = spawnSync("grep", ["-rlaF", "--devices=skip", ...words, folder]).stdout.toString();
  const sealed = globSync(join(folder, "*/{log,snapshots}/*")).filter((path) =>
    forms.some((form) => openedFile(path).includes(form)),
  );
  return plain + sealed.join("\n");
}

/** The last characters depend on what follows the text, so they are left out. */
function encoded(bytes: Buffer, encoding: "base64" | "base64url" | "hex"): string {
  return bytes.toString(encoding).slice(0, 20);
}

test("files beside the Compose file are on every node, and a changed one is an update", async () => {
  const made = present(cluster, "a cluster runs");
  const stack = join(made.folder, "stack");
  mkdirSync(join(stack, "www/css"), { recursive: true });
  writeFileSync(join(stack, "www/index.html"), "page one");
  writeFileSync(join(stack, "www/css/a.css"), "style");
  writeFileSync(join(stack, "key"), "file-secret");
  writeFileSync(
    join(stack, "compose.yaml"),
    [
      `services: {web: {image: "${IMAGE}", command: [httpd, -f, -p, "8080", -h, /], ports: ["8080"],`,
      `  volumes: ["./www:/www:ro"], secrets: [key], stop_grace_period: 0s,`,
      "  deploy: {replicas: 4, update_config: {parallelism: 0, monitor: 0s, order: stop-first}}}}",
      "secrets: {key: {file: ./key}}",
      "",
    ].join("\n"),
  );
  const run = async (page: string): Promise<void> => {
    const done = await made.node(2).orch("run", "--name", "stack", join(stack, "compose.yaml"));
    expect(done.stderr).toContain("Job stack runs");
    const tasks = await made.node(1).get<TaskView[]>("/v1/tasks?job=stack");
    expect(new Set(tasks.map(({ node }) => node)).size).toBe(4);
    for (const task of tasks) {
      expect(await fileOf(task, "/www/index.html")).toBe(page);
      expect(await fileOf(task, "/www/css/a.css")).toBe("style");
      expect(await fileOf(task, "/run/secrets/key")).toBe("file-secret");
    }
  };
  await run("page one");
  writeFileSync(join(stack, "www/index.html"), "page two");
  await run("page two");
  expect(await made.node(3).orch("job", "rm", "--force", "stack")).toMatchObject({ code: 0 });
  expect((await made.node(3).orch("config", "ls", "--quiet")).stdout).toBe("");
  expect((await made.node(3).orch("secret", "ls", "--quiet")).stdout).toBe("");
}, 120_000);

test("secrets set on one node are files on all others, survive the manager, and are on no disk", async () => {
  const made = present(cluster, "a cluster runs");
  const worker = made.node(4);
  const file = join(made.folder, "..", `secret-${process.pid}`);
  writeFileSync(file, SECRET);
  const set = await worker.orch("secret", "set", "db", file);
  spawnSync("rm", [file]);
  expect(set).toMatchObject({ code: 0 });

  const manager = await made.manager();
  await manager.end("SIGKILL");
  const submitted = await made.put(worker, "site", site("one"), 30_000);
  expect(submitted).toMatchObject({ status: 200 });
  await manager.restart();
  const tasks = await served(worker, "one");
  expect(new Set(tasks.map(({ node }) => node)).size).toBeGreaterThan(1);

  // Submitting the same file changes nothing. Changed content causes an ordinary update.
  expect(JSON.parse((await made.put(worker, "site", site("one"))).text)).toMatchObject({
    changed: false,
  });
  await made.put(worker, "site", site(PUBLIC));
  const updated = await served(worker, PUBLIC);
  expect(updated.map(({ id }) => id)).not.toEqual(tasks.map(({ id }) => id));

  // Submitting the exported job changes nothing either, although the export omits the secret.
  const exported = (await worker.orch("job", "export", "site")).stdout;
  expect(JSON.parse((await made.put(worker, "site", exported)).text)).toMatchObject({
    changed: false,
  });

  // Nobody can read a secret back, and it is in no file of a node or of the engine.
  const shown: string[] = [];
  for (const words of [
    ["events", "--json"],
    ["job", "inspect", "site"],
    ["job", "export", "site"],
    ["secret", "ls", "--json"],
  ])
    shown.push((await worker.orch(...words)).stdout);
  for (const id of await containers())
    shown.push(JSON.stringify(await docker().getContainer(id).inspect()));
  const { address } = present(engine, "an engine runs");
  // A config is stored on disk, so finding it proves that the search works.
  expect(leaks(made.folder, PUBLIC)).toContain("/runtime/configs/");
  expect(leaks(made.folder, PUBLIC)).toContain("/log/");
  for (const secret of [SECRET.trim(), OWN]) {
    expect(shown.join("\n")).not.toContain(secret);
    expect(leaks(made.folder, secret)).toBe("");
    // Search only the files of a private engine, never those of the machine's own engine.
    const isPrivate = engine?.isPrivate === true && address.kind === "socket";
    expect(isPrivate ? leaks(dirname(address.path), secret) : "").toBe("");
  }

  // Without a quorum, a worker restarts its containers with the same files.
  for (const node of [made.node(1), made.node(2)]) await node.end("SIGKILL");
  const [own] = updated.filter(({ node }) => node === worker.id);
  const [container] = await docker().listContainers({
    filters: { label: [`orch.task=${own?.id}`] },
  });
  const id = present(container, "the worker runs a task").Id;
  const before = await docker().getContainer(id).inspect();
  await docker().getContainer(id).kill();
  await vi.waitFor(async () => {
    const { State: state } = await docker().getContainer(id).inspect();
    expect(state.Running && state.StartedAt !== before.State.StartedAt).toBe(true);
    expect(await fileOf(present(own, "a task"), "/run/secrets/db")).toBe(SECRET);
  }, patient);

  // After a reboot, the worker's secrets are gone. The task waits until a log holder is back.
  await made.node(3).end("SIGKILL");
  await worker.end("SIGKILL");
  await docker().getContainer(id).kill();
  const secrets = present(secretFolder(runtimeFolder(worker.dataDir)), "there is /dev/shm");
  expect(readdirSync(secrets)).toHaveLength(2);
  rmSync(secrets, { recursive: true });
  worker.spawn("start");
  await Promise.all([1, 2, 3].map((n) => made.node(n).restart()));
  await served(worker, PUBLIC);
}, 240_000);

test("variables, commands, labels and checks are in no plan, backup or file of a node", async () => {
  const made = present(cluster, "the cluster runs");
  const orch = async (...words: string[]): Promise<string> => {
    const { code, stdout, stderr } = await made.node(4).orch(...words);
    expect({ code, stderr }).toMatchObject({ code: words[0] === "plan" ? 2 : 0 });
    return stdout + stderr;
  };
  const file = (name: string): string => join(made.folder, name);
  const folders = made.nodes.map(({ dataDir }) => dataDir);
  const found = (): string =>
    spawnSync("grep", ["-rlD", "skip", CANARY, file("backup"), ...folders]).stdout.toString();
  writeFileSync(file("vault.yaml"), WITH_PASSWORDS);
  writeFileSync(file("phrase"), "a long passphrase");
  const backup = [file("backup"), "--passphrase-file", file("phrase")];

  const hidden = async (...words: string[]): Promise<void> => {
    expect(await orch(...words)).not.toContain(CANARY);
    expect((await orch(...words, "--show-values")).split(CANARY)).toHaveLength(5);
  };
  await hidden("plan", file("vault.yaml"));
  expect(await orch("run", file("vault.yaml"))).not.toContain(CANARY);
  await hidden("job", "diff", "vault");
  await orch("cluster", "backup", ...backup);
  expect(found()).toBe("");
  await orch("down", "vault", "-v", "--yes");
  expect(found()).toBe("");
  await orch("cluster", "restore", ...backup);
  expect(await orch("job", "export", "vault")).toContain(`STRIPE_SK: ${CANARY}`);
}, 240_000);
