import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { filesUnder, openedFile } from "../fixtures/opened-files.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";
import { PASSWORD, Receivers } from "../fixtures/receivers.ts";

/* Three real nodes with local receivers. The tests run in order. */

const SECRET = "/hook-hunter2";
const folder = mkdtempSync(join(tmpdir(), "orch-notify-"));
const [key, cert] = [join(folder, "key"), join(folder, "cert")];
let cluster: RealCluster;
let receivers: Receivers;

beforeAll(async () => {
  const kind =
    "req -x509 -newkey ed25519 -nodes -subj /CN=mail -addext subjectAltName=IP:127.0.0.1";
  execFileSync("openssl", [...kind.split(" "), "-keyout", key, "-out", cert], { stdio: "ignore" });
  cluster = await RealCluster.start({ nodes: 3, environment: { NODE_EXTRA_CA_CERTS: cert } });
  receivers = await Receivers.start();
});

afterAll(async () => {
  receivers.stop();
  rmSync(folder, { recursive: true });
  await cluster.stop();
});

const orch = async (...words: string[]) => (await cluster.manager()).orch(...words);
const add = (name: string, url: string, ...flags: string[]) =>
  orch("notify", "add", name, url.startsWith("/") ? receivers.httpUrl + url : url, ...flags);
const messages = (path = SECRET) => receivers.at(path).map(({ body }) => JSON.parse(body));
const codes = (path = SECRET) =>
  messages(path).flatMap(({ problems, resolved }) => [
    ...problems.map(({ code }: { code: string }) => `+${code}`),
    ...resolved.map(({ code }: { code: string }) => `-${code}`),
  ]);

test("a receiver is stored only if it accepts a test, and its address stays sealed", async () => {
  receivers.statuses.set(SECRET, 404).set("/moved", 301);
  const mail = `smtp://${receivers.smtpHost}`;
  const login = `smtp://me:${encodeURIComponent(PASSWORD)}@${receivers.smtpHost}`;
  const refusals = await Promise.all([
    add("x", SECRET),
    add("x", "/moved"),
    add("x", mail, "--to", "ops@example.test", "nobody@example.test"),
    add("x", login, "--to", "ops@example.test"),
  ]);
  expect(refusals).toMatchObject(
    ["404 Not Found", "follows no redirect", "nobody@example.test", "certificate"].map((why) => ({
      code: 1,
      stderr: expect.stringContaining(why),
    })),
  );
  expect((await orch("notify", "ls", "-q")).stdout).toBe("");
  receivers.statuses.clear();
  receivers.useCertificate(readFileSync(key), readFileSync(cert));
  const added = await Promise.all([
    add("ops", SECRET, "--after", "3s"),
    add("mail", login, "--to", "ops@example.test", "--after", "3s"),
    add("beat", "/beat", "--every", "1s"),
    add("slow", "/slow", "--after", "3s"),
    add("limit", "/limit", "--after", "3s"),
  ]);
  expect(added.map(({ code }) => code)).toEqual([0, 0, 0, 0, 0]);
  expect(messages().at(-1)).toMatchObject({ status: "test" });
  expect(receivers.mails.at(-1)?.subject).toBe("[orch] test: this receiver works");
  await expect.poll(() => receivers.at("/beat").length, patient).toBeGreaterThan(2);
  const shown = [...refusals, await orch("notify", "ls", "--json"), await orch("events")];
  expect(JSON.stringify(shown)).not.toContain("hunter2");
  expect((await orch("secret", "ls", "-q")).stdout).toBe("");
  const paths = filesUnder(cluster.folder);
  expect(paths.filter((path) => openedFile(path).includes("hunter2"))).toEqual([]);
});

test("receivers that hang or limit delay no other, and are a condition", async () => {
  receivers.statuses.set("/slow", 0).set("/limit", 429);
  const file = join(cluster.folder, "compose.yaml");
  writeFileSync(file, 'name: bad\nservices: { web: { command: [sh, -c, "exit 3"] } }');
  expect(await orch("run", file)).toMatchObject({ code: 1 });
  await expect.poll(() => codes(), patient).toContain("+deployment-failed");
  await expect.poll(() => codes(), patient).toContain("+receiver-failing");
  expect((await orch("status")).stdout).toContain("limit: it answers 429 Too Many Requests");
  await expect.poll(() => receivers.at("/limit").length, patient).toBeGreaterThan(2);
  const [, first, second] = receivers.at("/limit");
  expect((second?.atMs ?? 0) - (first?.atMs ?? 0)).toBeGreaterThanOrEqual(7_000);
  expect(second?.body).toBe(first?.body);
  expect(await orch("job", "rm", "--force", "bad")).toMatchObject({ code: 0 });
  expect(await orch("notify", "rm", "limit")).toMatchObject({ code: 0 });
});

test("the next manager repeats an unconfirmed message with its id, and reports the dead one", async () => {
  const [dead, id] = [await cluster.manager(), messages("/slow").at(-1).id];
  await dead.end("SIGKILL");
  receivers.statuses.clear();
  await expect.poll(() => codes("/slow"), patient).toContain("+node-down");
  const senders = messages("/slow").flatMap((each) => (each.id === id ? each.sender : []));
  expect(new Set(senders).size).toBeGreaterThan(1);
  await expect.poll(() => codes(), patient).toContain("+node-down");
  await expect
    .poll(() => receivers.mails.map(({ text }) => text).join(), patient)
    .toContain(`orch node rm ${dead.name}`);
});

test("the last log holder reports the lost quorum, and the next manager its end", async () => {
  await (await cluster.manager()).end("SIGKILL");
  await expect.poll(() => codes(), patient).toContain("+no-quorum");
  expect(messages().at(-1).sender).toBe(cluster.running[0]?.name);
  const beats = receivers.at("/beat").length;
  await Promise.all(cluster.nodes.flatMap((node) => (node.isRunning ? [] : node.restart())));
  await expect.poll(() => codes(), patient).toContain("-no-quorum");
  await expect.poll(() => receivers.at("/beat").length, patient).toBeGreaterThan(beats);
});

test("a backup with a passphrase brings a receiver back", async () => {
  const [file, words] = [join(cluster.folder, "backup"), join(cluster.folder, "passphrase")];
  writeFileSync(words, "a long passphrase\n");
  const flags = [file, "--passphrase-file", words];
  expect(await orch("cluster", "backup", ...flags)).toMatchObject({ code: 0 });
  await orch("notify", "rm", "ops");
  expect(await orch("notify", "test", "ops")).toMatchObject({ code: 1 });
  expect(await orch("cluster", "restore", ...flags)).toMatchObject({ code: 0 });
  const before = messages().filter(({ status }) => status === "test").length;
  expect(await orch("notify", "test", "ops")).toMatchObject({ code: 0 });
  expect(messages().filter(({ status }) => status === "test")).toHaveLength(before + 1);
});
