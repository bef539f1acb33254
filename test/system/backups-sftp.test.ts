import { once } from "node:events";
import { appendFileSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { ownHost } from "../fixtures/loopback.ts";
import { RealCluster } from "../fixtures/real-cluster.ts";
import { Laptop, type Sshd } from "../fixtures/sshd.ts";
import { run } from "../fixtures/switch.ts";
import { need } from "../needs/need.ts";

/* Two clusters without engines, and a real sshd. Only the flags name the keys. */

let clusters: readonly RealCluster[] = [];
let laptop: Laptop;
let sshd: Sshd;
const [OLD, NEW] = [0, 1];

function path(name: string): string {
  return join(laptop.folder, name);
}

/** Returns stdout and stderr. Throws them if the command fails. */
async function orch(cluster: number, line: string): Promise<string> {
  const node = present(clusters[cluster]?.nodes[0], "it runs");
  const { code, stdout, stderr } = await node.orch(...line.split(" "));
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout + stderr;
}

function access({ at = sshd.address("guest"), key = "key", hosts = "known_hosts" } = {}): string {
  const keys = `--ssh-key ${path(key)} --known-hosts ${path(hosts)}`;
  return `sftp://${at}/${sshd.folder}/guest/far ${keys} --password-file ${path("password")}`;
}

function add(options: Parameters<typeof access>[0]): Promise<string> {
  return orch(OLD, `backup add far ${access(options)} --every never`);
}

beforeAll(async () => {
  need("restic", "setpriv");
  laptop = new Laptop();
  sshd = await laptop.startSshd({ settings: "Subsystem sftp internal-sftp" });
  clusters = await Promise.all([OLD, NEW].map(() => RealCluster.start({ nodes: 1 })));
  writeFileSync(path("password"), "hush\n");
  run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path("other"));
});

afterAll(() => Promise.all([laptop, ...clusters].map((each) => each.stop())));

test("a wrong key is named as the cause", async () => {
  await expect(add({ key: "key.pub" })).rejects.toThrow("key.pub is no private key");
  await expect(add({ key: "other" })).rejects.toThrow(
    /Repository sftp:.*Permission denied.*authorized_keys/s,
  );
});

test("a server whose key is unknown or has changed gets no login", async () => {
  await expect(add({ hosts: "password" })).rejects.toThrow(/has no key of the server.*sftp -P/s);
  const other = readFileSync(path("other.pub"), "utf8");
  writeFileSync(path("changed"), `[${sshd.host}]:${sshd.port} ${other}`);
  await expect(add({ hosts: "changed" })).rejects.toThrow(
    /Host key for \S+ has changed.*known_hosts/s,
  );
  expect(sshd.logins).toBe(0);
});

test("a server that hangs or is closed ends the command", async () => {
  const host = ownHost();
  const silent = createServer((socket) => socket.on("error", () => {}).resume());
  await once(silent.listen(2223, host), "listening");
  appendFileSync(path("known_hosts"), `[${host}]:2223 ${readFileSync(path("other.pub"), "utf8")}`);
  const at = `guest@${host}:2223`;
  await expect(add({ at }).finally(() => silent.close())).rejects.toThrow(/timed out.*is up/s);
  await expect(add({ at })).rejects.toThrow(/Node n1: Cannot reach the SFTP server .* 2223/);
});

test("a server without SFTP says so", async () => {
  const bare = await laptop.startSshd();
  await expect(add({ at: bare.address("guest") })).rejects.toThrow("Enable SFTP");
});

test("a cluster is restored from the server, and goes on with the sealed keys", async () => {
  run("ssh-keygen", "-H", "-f", path("known_hosts"));
  writeFileSync(path("windows"), readFileSync(path("key"), "utf8").trim().replaceAll("\n", "\r\n"));
  writeFileSync(path("job.yaml"), "name: idle\nservices: {nap: {command: sleep 600}}");
  await orch(OLD, `run -d ${path("job.yaml")}`);
  await orch(OLD, `secret set token ${path("password")}`);
  expect(await add({ key: "windows" })).toContain("Created the repository sftp://guest@");
  expect(await orch(OLD, "backup run")).toContain("Saved");
  expect(readdirSync(join(sshd.folder, "guest/far"))).toContain("config");

  expect(await orch(NEW, `cluster restore --from ${access()}`)).toMatch(
    /restored secret token[^]*Job idle is running/,
  );
  expect(await orch(NEW, "backup run")).toContain("Saved");
}, 240_000);
