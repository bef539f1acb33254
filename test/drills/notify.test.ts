import { spawn } from "node:child_process";
import { once } from "node:events";
import { get } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { afterAll, expect, test } from "vitest";
import { z } from "zod";
import { present } from "../../lib/assert.ts";
import { newsSchema } from "../../state/schemas/receiver.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Operator } from "../fixtures/shop/operator.ts";
import { rcloneProgram } from "../needs/newer.ts";

/* What the shop's owner hears, by HTTP and e-mail. The tests run in order. */

const rclone = rcloneProgram();
const lab = await testLab({ servers: 3 });
const { laptop } = lab;
const operator = await Operator.arrive(lab);
const socketPath = join(lab.folder, "receivers.sock");
const main = [process.execPath, "test/fixtures/receivers-main.ts", laptop.host, socketPath];
const receivers = spawn("ip", ["netns", "exec", laptop.namespace, ...main]);
const SLOW = { timeout: 500_000 };
const SOON = { timeout: 240_000, interval: 1_000 };
const gotSchema = z.object({
  requests: z.array(z.object({ path: z.string(), body: z.string() })),
  mails: z.array(z.object({ messageId: z.string() })),
});
const messageSchema = newsSchema.extend({ id: z.string(), title: z.string(), text: z.string() });
let read = 0;

afterAll(() => void receivers.stdin.end());

async function got() {
  const [response] = await once(get({ socketPath }), "response");
  return gotSchema.parse(await json(response));
}

const beats = async () => (await got()).requests.filter(({ path }) => path === "/pulse").length;
const mails = async () => new Set((await got()).mails.map(({ messageId }) => messageId)).size;

async function messages() {
  const posted = (await got()).requests.filter(({ path }) => path === "/ops");
  const all = posted.map(({ body }) => messageSchema.parse(JSON.parse(body)));
  return [...new Map(all.map((each) => [each.id, each])).values()];
}

/** Waits for a message with this code, and returns the new messages up to it. */
async function hear(list: "problems" | "resolved", code: string) {
  const find = async () =>
    (await messages()).slice(read).findIndex((each) => each[list].some((p) => p.code === code));
  await expect.poll(find, SOON).not.toBe(-1);
  const [from, to] = [read, read + (await find()) + 1];
  const fresh = (await messages()).slice(from, (read = to));
  for (const { title, text } of fresh) process.stdout.write(`${title}\n\n${text}\n\n`);
  return fresh;
}

/** Waits until the last message says that nothing is open. */
async function allIsWell(): Promise<void> {
  const last = async () => (await messages()).at(-1);
  await expect.poll(last, SOON).toMatchObject({ problems: [], ongoing: 0 });
  for (const { title } of (await messages()).slice(read)) process.stdout.write(`${title}\n\n`);
  read = (await messages()).length;
}

/** Returns the messages with problems, from the server's death to its return. */
async function lose(server: Server) {
  await server.powerOff();
  const heard = await hear("problems", "node-down");
  await server.powerOn();
  heard.push(...(await hear("resolved", "node-down")).slice(0, -1));
  await allIsWell();
  return heard.filter(({ problems }) => problems.length > 0);
}

function oneAbout({ name }: Server) {
  return [{ text: expect.stringContaining(`orch node rm ${name}`) }];
}

test("a deployment and a reboot are silent", SLOW, async () => {
  await operator.sh(`orch node add root@s1 root@s2 root@s3
    orch notify add ops http://${laptop.host}:8080/ops
    orch notify add mail smtp://${laptop.host}:2525 --to owner@shop.test
    orch notify add pulse http://${laptop.host}:8080/pulse --every 10s`);
  await operator.sh("orch ingress enable --install --internal-ca");
  await operator.sh("orch run");
  await operator.sh(`orch node reboot ${(await operator.serverOf("db")).name} --yes`);
  expect(await messages()).toMatchObject([{ problems: [], resolved: [] }]);
  read = 1;
});

test("a dead server with the database is one message", SLOW, async () => {
  const server = await operator.serverOf("db");
  const other = lab.servers.find((each) => each !== server);
  await operator.sh(`orch cluster transfer ${other?.name}`);
  expect(await lose(server)).toMatchObject(oneAbout(server));
});

test("a dead manager is one message", SLOW, async () => {
  const database = await operator.serverOf("db");
  const server = present(
    lab.servers.find((each) => each !== database),
    "there are three",
  );
  await operator.sh(`orch cluster transfer ${server.name}`);
  expect(await lose(server)).toMatchObject(oneAbout(server));
});

test("the last server reports a lost quorum, and the heartbeat stops", SLOW, async () => {
  const dead = lab.servers.slice(0, 2);
  await Promise.all(dead.map((server) => server.powerOff()));
  const [message, ...rest] = await hear("problems", "no-quorum");
  expect(rest).toEqual([]);
  expect(message?.text).toContain("No answer from s1 and s2");
  const before = await beats();
  await Promise.all(dead.map((server) => server.powerOn()));
  await hear("resolved", "no-quorum");
  expect(await beats()).toBeGreaterThan(before);
  await allIsWell();
});

test("a failed nightly job and a late backup are reported without any output", SLOW, async () => {
  await operator.sh(`orch exec --user postgres shop.db psql --command 'DROP TABLE reports'
    ! orch job trigger shop.nightly`);
  expect(await operator.sh("orch logs shop.nightly")).toContain("Traceback");
  expect((await hear("problems", "run-failed")).at(-1)?.text).toContain("orch job trigger");
  await laptop.put(rclone);
  await laptop.sh(`mkdir -p s3/backups; echo hush-password >password
    systemd-run --collect --unit s3 /root/rclone serve s3 --auth-key shop-key,hush-key --addr ${laptop.host}:9000 /root/s3
    curl --silent --retry 30 --retry-delay 1 --retry-connrefused ${laptop.host}:9000
    export AWS_ACCESS_KEY_ID=shop-key AWS_SECRET_ACCESS_KEY=hush-key
    orch backup add far s3:http://${laptop.host}:9000/backups/shop --password-file password --every 30s
    systemctl stop s3`);
  await hear("problems", "backup-late");
  const all = JSON.stringify(await messages());
  const password = await operator.sh("sed -n s/DB_PASSWORD=//p .env");
  for (const secret of ["hush-", "Traceback", password]) expect(all).not.toContain(secret);
  await expect.poll(mails, SOON).toBeGreaterThanOrEqual(read);
});
