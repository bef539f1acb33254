import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import type { TaskView } from "../../contract/tasks.ts";
import type { Machine } from "../fixtures/machine.ts";
import { server } from "../fixtures/machine-image.ts";
import { selfSigned } from "../fixtures/proxy.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { Traffic } from "../fixtures/traffic.ts";
import { need } from "../needs/need.ts";

// Covers: node/features/ingress/guards/ node/features/ingress/haproxy/ state/ingress/

/* The keys of routes change on three machines, under the POSTs of a client that repeats none. */

const machines = testMachines(3);
const [one, client] = [machines.at(1), machines.client];
const SHOP = "shop.example.com";
const WWW = `www.${SHOP}`;
const REPLICAS = 2;
const PASSWORD = "open-sesame";

/** It counts its POSTs, and drops those that are open at SIGTERM. /slow takes a second. */
const APP = `
  process.on("SIGTERM", () => process.exit(0));
  const { PROTOCOL, KEY: key, CERT: cert } = process.env;
  let posts = 0;
  const answer = async (request, response) => {
    await require("stream/consumers").text(request).catch(() => "");
    if (request.method === "POST") posts += 1;
    const page = request.url === "/posts" ? String(posts) : PROTOCOL + " " + request.url;
    setTimeout(() => response.end(page), request.url === "/slow" ? 1000 : 0);
  };
  const create = { http: http.createServer, https: https.createServer, grpc: http2.createServer };
  const server = create[PROTOCOL]({ key, cert }, answer).listen(8000);
  new (require("/ws").Server)({ server }).on("connection", (socket) =>
    socket.on("message", (data) => socket.send(data)).on("error", () => {}));`;

/** The keys of each route, by its name. */
const routes: Record<string, object> = {
  [SHOP]: {},
  [`${SHOP}/team`]: {},
  [WWW]: {},
};
let environment: object;

function run(speaks: string): Promise<void> {
  const ws = join(import.meta.dirname, "../../node_modules/ws");
  const domain = Object.entries(routes).map(([name, keys]) => ({ name, port: 8000, ...keys }));
  const web = server(null, {
    command: ["/node", "--input-type=commonjs", "-e", APP],
    environment: { ...environment, PROTOCOL: speaks },
    volumes: [`${process.execPath}:/node:ro`, `${ws}:/ws:ro`],
    stop_signal: "SIGTERM",
    deploy: { replicas: REPLICAS, update_config: { monitor: "100ms" } },
    "x-orch": { domain },
  });
  return one.run("shop", { services: { web }, secrets: { logins: { file: "logins" } } });
}

/** The headers and the body. */
function visit({ host }: Machine, url: string, flags = ""): Promise<string> {
  return client.sh(`curl -sSi -m 20 --cacert root.crt --connect-to ::${host}: ${flags} ${url}`);
}

function posts(paths: readonly string[]): Traffic {
  const targets = paths.flatMap((path) =>
    machines.all.flatMap(({ host }) =>
      ["https", "h2"].map((kind) => `${kind}://${SHOP}:${PASSWORD}@${host}${path}`),
    ),
  );
  return traffic(targets, 25);
}

/** It ends with its test, so that a failure does not disturb the next one. */
function traffic(targets: readonly string[], everyMs: number): Traffic {
  const started = new Traffic(client, { targets, everyMs, timeoutMs: 30_000 });
  onTestFinished(async () => {
    await started.stop();
  });
  return started;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

beforeAll(async () => {
  need("haproxy", "openssl");
  const { key, chain } = selfSigned("localhost");
  environment = { KEY: key, CERT: chain };
  await machines.start(`add ${process.execPath}; rm .${process.execPath}`);
  await machines.form(3);
  await one.sh(`echo visitor:${PASSWORD} >logins; orch ingress enable --internal-ca`);
  await client.sh("cat >root.crt", await one.sh("orch cert ca"));
  await run("http");
});

interface Change {
  readonly route: string;
  readonly keys: object;
  readonly url?: string;
  readonly flags?: string;
  /** What a visit shows only with these keys. Without them it gets the status `plain`. */
  readonly sign: RegExp;
  readonly plain?: number;
}

/** Each is made, and later taken back. */
function changes(round: number): readonly Change[] {
  const header = round === 0 ? "x-frame-options" : "x-unusual";
  const [team, login] = [`${SHOP}/team`, `-u visitor:${PASSWORD}`];
  const allow = [client.host];
  const usual = [
    { route: SHOP, keys: { headers: { [header]: "a b" } }, sign: new RegExp(`${header}: a b`) },
    { route: team, keys: { password: "logins" }, sign: /^HTTP\S+ 401/ },
    { route: team, keys: { strip_prefix: true }, flags: login, sign: /http \/$/ },
    { route: SHOP, keys: { sticky: true }, sign: /set-cookie: orch-task=/ },
    { route: WWW, keys: { redirect: SHOP }, sign: /location: https:\/\/shop/ },
    {
      route: SHOP,
      keys: { plain_http: true },
      url: `http://${SHOP}`,
      sign: /http \/$/,
      plain: 308,
    },
    { route: team, keys: { allow }, flags: `--interface ${stranger()}`, sign: /^HTTP\S+ 403/ },
  ];
  // It comes first, because a sticky route above it would share its cookie.
  const sticky = { route: team, keys: { sticky: true }, sign: /Path=\/team;/ };
  return round === 0 ? [{ ...sticky, flags: login }, ...usual] : usual;
}

/** A second address of the client. */
function stranger(): string {
  return client.host.replace(/\d+$/, "222");
}

async function apply(change: Change, isOn: boolean): Promise<void> {
  const { route, keys, url = `https://${route}`, flags, sign, plain = 200 } = change;
  const others = Object.entries(routes[route] ?? {}).filter(([key]) => !(key in keys));
  routes[route] = { ...Object.fromEntries(others), ...(isOn && keys) };
  await run("http");
  const wanted = isOn ? sign : new RegExp(`^HTTP\\S+ ${plain}`);
  for (const answer of await Promise.all(machines.all.map((each) => visit(each, url, flags))))
    expect([keys, answer, sign.test(answer)]).toEqual([keys, expect.stringMatching(wanted), isOn]);
}

async function tasks(): Promise<readonly string[]> {
  return (await one.get<TaskView[]>("/v1/tasks?job=shop")).map(({ id }) => id).toSorted();
}

test("thirty changes of keys hold at once, and disturb nobody", { timeout: 600_000 }, async () => {
  await client.sh(`ip address add ${stranger()}/32 dev eth0`);
  const before = await tasks();
  const targets = machines.all.map(({ host }) => `wss://${SHOP}@${host}/`);
  const chat = traffic(targets, 100);
  const orders = posts(["/", "/slow", "/team", "/team/x"]);
  await Promise.all([chat.next(3), orders.next(24)]);
  const steps = [0, 1].flatMap((round) =>
    [true, false].flatMap((isOn) => changes(round).map((change) => ({ change, isOn }))),
  );
  for (const { change, isOn } of steps) await apply(change, isOn);
  await Promise.all([chat.next(3), orders.next(24)]);
  const [lost, failed] = await Promise.all([chat.stop(), orders.stop()]);
  say(`${steps.length} changes: ${failed.length} of ${orders.samples.length} POSTs failed`);
  say(`WebSockets: ${lost.length} of ${chat.samples.length} messages failed`);
  expect([steps.length, failed, lost, await tasks()]).toEqual([30, [], [], before]);
  let executed = 0;
  for (const { machine, address } of await machines.containers("shop.web", REPLICAS))
    executed += Number(await machine.fetch(`${address}:8000/posts`));
  expect(executed).toBe(orders.samples.length);
});

function setProtocol(protocol: string): void {
  for (const name of Object.keys(routes)) routes[name] = { protocol };
}

test("a wrong protocol names the right one, which then needs no new task", async () => {
  await expect(run("https")).rejects.toThrow(/rolled back[^]*Set `protocol: https`/);
  for (const name of Object.keys(routes)) routes[name] = { check: false };
  await expect(run("https")).rejects.toThrow("Set `protocol: https`");
  setProtocol("https");
  await run("https");
  for (const each of machines.all)
    expect(await visit(each, `https://${SHOP}`)).toMatch(/https \/$/);
});

test("no POST fails in updates that change the protocol", { timeout: 600_000 }, async () => {
  const orders = posts(["/", "/slow"]);
  await orders.next(12);
  for (const protocol of ["grpc", "http"]) {
    setProtocol(protocol);
    await run(protocol);
    await orders.next(12, ({ text }) => text.startsWith(`${protocol} `));
  }
  const failed = await orders.stop();
  say(`2 changes of the protocol: ${failed.length} of ${orders.samples.length} POSTs failed`);
  expect(failed).toEqual([]);
  // No idle connection has made a task wait for its whole grace.
  expect(machines.logs()).not.toContain("open request");
});
