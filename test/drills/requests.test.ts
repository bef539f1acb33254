import { beforeAll, expect, test } from "vitest";
import type { Condition } from "../../contract/conditions.ts";
import { type LoggedRequest, loggedRequestSchema } from "../../contract/requests.ts";
import { sum } from "../../lib/collections.ts";
import { parseJson } from "../../lib/json.ts";
import type { Machine } from "../fixtures/machine.ts";
import { server } from "../fixtures/machine-image.ts";
import { releaseFolder } from "../fixtures/releases.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { Traffic } from "../fixtures/traffic.ts";
import { need } from "../needs/need.ts";
import { lastRelease } from "../releases/recorded.ts";

// Covers: node/features/ingress/traffic/ node/storage/lines/ cli/ingress/requests
// Covers: conditions/server-errors conditions/failed-probes node/features/ingress/route-problems

/* What an operator learns about the errors that visitors get. See decision 0109. */

const machines = testMachines(3);
const [one, two, three, client] = [machines.at(1), machines.at(2), machines.at(3), machines.client];
const LONG = { timeout: 120_000, interval: 500 };
const SHOP = "shop.example.com";
/** It gets the requests during the upgrade, so that all those for the shop can be counted. */
const BUSY = "busy.example.com";

/** It prints the id of each request for /pay, and then closes the connection without an answer. */
const APP = `
  http.createServer((request, response) => {
    if (request.url.startsWith("/hang")) return;
    if (!request.url.startsWith("/pay")) return response.end("fine");
    console.log("cannot pay " + request.headers["x-request-id"]);
    request.socket.destroy();
  }).listen(8000);`;

function deploy(version: number): Promise<void> {
  const web = server(null, {
    command: ["/node", "--input-type=commonjs", "-e", APP],
    environment: { VERSION: String(version) },
    volumes: [`${process.execPath}:/node:ro`],
    expose: ["8000"],
    "x-orch": { domain: [SHOP, BUSY] },
    deploy: { replicas: 2, update_config: { monitor: "100ms" } },
  });
  return one.run("shop", { services: { web } });
}

/** Returns the status line and the headers. */
function visit({ host }: Machine, path: string): Promise<string> {
  return client.sh(`curl -ksSI -XGET -m 10 --resolve ${SHOP}:443:${host} 'https://${SHOP}${path}'`);
}

async function requests(flags: string): Promise<readonly LoggedRequest[]> {
  const lines = (await one.sh(`orch domain logs --json ${flags}`)).split("\n").filter(Boolean);
  return lines.map((line) => loggedRequestSchema.parse(parseJson(line)));
}

async function condition(): Promise<Condition | undefined> {
  const all = await one.get<readonly Condition[]>("/v1/conditions");
  return all.find(({ code }) => code === "server-errors");
}

async function metric(name: string): Promise<number> {
  const text = await two.sh("curl -sSf --unix-socket orch/orch.sock orch/metrics/cluster");
  const rows = text.split("\n").filter((line) => line.startsWith(`${name}{domain="${SHOP}"`));
  return sum(rows.map((line) => Number(line.split(" ").at(-1))));
}

beforeAll(async () => {
  need("haproxy", "openssl");
  await machines.start(`add ${process.execPath}; rm .${process.execPath}`);
  await machines.form(3, `${await releaseFolder(lastRelease())}/bin/orch`);
  await one.sh("orch ingress enable --internal-ca");
  await deploy(1);
});

test("no request fails in the upgrade from the last release, and all proxies log", async () => {
  const targets = machines.all.flatMap(({ host }) =>
    ["https", "h2"].map((kind) => `${kind}://${BUSY}@${host}/`),
  );
  await client.sh("cat >root.crt", await one.sh("orch cert ca"));
  const traffic = new Traffic(client, { targets, everyMs: 100, timeoutMs: 15_000 });
  try {
    await traffic.next(targets.length);
    for (const machine of machines.all) {
      await machine.end("node", "USR2");
      await machine.startNode("start");
      await traffic.next(2 * targets.length);
      expect(await one.sh("orch domain ls")).toContain("serving");
    }
  } finally {
    await traffic.stop();
  }
  expect(traffic.samples.filter(({ isOk }) => !isOk)).toEqual([]);
  await expect.poll(async () => (await one.attempt("orch cluster finalize")).code, LONG).toBe(0);
  await expect
    .poll(
      async () => new Set((await requests(`${BUSY} --since 1h`)).map(({ node }) => node)).size,
      LONG,
    )
    .toBe(3);
});

test("a visitor gets a 502, and the operator finds it with its task and its id", async () => {
  expect(await visit(three, "/<b>")).toMatch(/^HTTP\S+ 200/);
  const answer = await visit(two, "/pay?card=4111");
  const id = /x-request-id: (\S+)/.exec(answer)?.[1];
  expect(answer).toMatch(/^HTTP\S+ 502/);
  await expect
    .poll(() => requests(`${SHOP} --status 5xx`), LONG)
    .toMatchObject([{ id, node: two.name, client: client.host, path: "/pay", status: 502 }]);
  const [found] = await requests(`--grep ${id}`);
  expect(await one.sh(`orch logs ${found?.task}`)).toContain(`cannot pay ${id}`);
  const text = await three.sh(`orch domain logs ${SHOP} --since 10m`);
  expect(text.split("\n")).toEqual([
    expect.stringContaining(`GET https://${SHOP}/<b> shop.web.`),
    expect.stringContaining(`task=${found?.task} id=${id} (the task closed the connection)`),
  ]);
  expect(await metric("orch_route_requests_total")).toBe(2);
  expect(await metric("orch_route_errors_total")).toBe(1);
  expect(await condition()).toBeUndefined();
});

test("many errors are a condition, which fails no deployment and ends by itself", async () => {
  const failAgain = async (): Promise<Condition | undefined> => {
    for (const each of [one, two, three]) await visit(each, "/pay");
    return condition();
  };
  await expect.poll(failAgain, LONG).toMatchObject({ subject: { name: "shop.web" } });
  const { stdout } = await two.attempt("orch status");
  expect(stdout).toContain("Visitors of shop.web get server errors");
  expect(stdout).toContain(`orch domain logs ${SHOP} --status 5xx`);
  await deploy(2);
  const succeedAgain = async (): Promise<Condition | undefined> => {
    for (const each of [one, two, three]) await visit(each, "/[1-20]");
    return condition();
  };
  await expect.poll(succeedAgain, LONG).toBeUndefined();
});

test("a follower names a node that is away, and then gets what its proxy has served", async () => {
  await one.daemon("follow", "orch domain logs -f --grep /late");
  await visit(two, "/late-1");
  await expect.poll(() => one.log("follow"), LONG).toContain("/late-1");
  await three.end("node", "USR2");
  await visit(three, "/late-2");
  const { code, stdout, stderr } = await one.attempt("orch domain logs --grep /late");
  expect([code, stdout.includes("/late-1")]).toEqual([1, true]);
  expect(stderr).toContain(`The requests of node ${three.name} are missing`);
  await three.startNode("start");
  await expect.poll(() => one.log("follow"), LONG).toContain("/late-2");
  expect(one.log("follow").match(/late-\d/g)).toEqual(["late-1", "late-2"]);
  await one.end("follow", "TERM");
});

test("without the log, the metrics go on", async () => {
  const before = await metric("orch_route_requests_total");
  await one.sh("orch ingress enable --no-access-log && orch ingress enable");
  await visit(one, "/unseen");
  await expect.poll(() => metric("orch_route_requests_total"), LONG).toBe(before + 1);
  const { stdout, stderr } = await one.attempt("orch domain logs --grep unseen");
  expect([stdout, stderr]).toEqual(["", expect.stringContaining("The access log is off")]);
});

test("pages that hang are a problem, which outlasts a restart of all nodes", async () => {
  const hangAgain = async (): Promise<Condition | undefined> => {
    const many = `-kZ --parallel-immediate -m 3 --resolve ${BUSY}:443:${two.host}`;
    await client.attempt(`curl -s ${many} 'https://${BUSY}/hang?[1-8]'`);
    return condition();
  };
  const summary = "Visitors of shop.web get no answer";
  await expect.poll(hangAgain, LONG).toMatchObject({ summary });
  for (const machine of machines.all) {
    await machine.end("node", "USR2");
    await machine.startNode("start");
  }
  const cause = expect.stringContaining("ends when a visitor's request succeeds");
  await expect.poll(condition, LONG).toMatchObject({ summary, cause });
  const succeed = async (): Promise<Condition | undefined> => {
    await client.sh(`curl -ksS --resolve ${BUSY}:443:${one.host} https://${BUSY}/`);
    return condition();
  };
  await expect.poll(succeed, LONG).toBeUndefined();
});

test("the domain of a stopped job answers 503", async () => {
  await one.sh("orch stop shop");
  const curl = `curl -ksSi --resolve ${SHOP}:443:${two.host} https://${SHOP}/`;
  await expect.poll(() => client.sh(curl), LONG).toMatch(/^HTTP\S+ 503[^]*The service is stopped/);
});
