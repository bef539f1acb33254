import type { Machine } from "../../test/fixtures/machine.ts";
import { on, server } from "../../test/fixtures/machine-image.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { traefikProgram } from "../../test/needs/newer.ts";
import { median } from "../consensus/numbers.ts";
import { NGINX } from "../network/image.ts";
import { heading, row } from "../network/table.ts";
import { BEFORE, BEFORE_PORT, startBefore } from "./before.ts";
import { daemonPid, type Goals, ORCH_HAPROXY, usageOf } from "./usage.ts";

const DOMAIN = "speed.example.com";
const KEYS_DOMAIN = "keys.example.com";
const LOGIN = "visitor:open-sesame";
const CONNECTIONS = 64;
const SHARE_OF_HAPROXY = 0.9;
const SHARE_WITH_LOG = 0.9;
const SHARE_OF_BEFORE = 0.9;
const TIMES_TRAEFIK = 1.3;

interface Proxy {
  readonly name: string;
  readonly port: number;
  /** Whether it gets the requests for the route with all keys. */
  readonly hasKeys?: true;
  readonly isPost?: true;
  /** See `usageOf`. */
  readonly pid: string;
  readonly rounds: Round[];
}

type Round = Readonly<Record<"perSecond" | "micros" | "nodeMicros" | "mib" | "errors", number>>;

async function startHaproxy(machine: Machine, tasks: readonly string[]): Promise<Proxy> {
  const config = `
    global
      maxconn 4000
    defaults
      mode http
      option forwardfor
      timeout connect 5s
      timeout client 50s
      timeout server 50s
    frontend https
      bind :8443 ssl crt both.pem alpn h2,http/1.1
      use_backend web if { req.hdr(host),field(1,:) -i ${DOMAIN} }
    backend web
      balance roundrobin
      ${tasks.map((address, i) => `server s${i} ${address}:80`).join("\n")}\n`;
  await machine.sh("cat >hand.cfg", config);
  await machine.daemon("hand", "haproxy -f hand.cfg");
  return { name: "HAProxy, configured by hand", port: 8443, pid: daemonPid("hand"), rounds: [] };
}

async function startTraefik(machine: Machine, tasks: readonly string[]): Promise<Proxy> {
  const servers = tasks.map((address) => ({ url: `http://${address}` }));
  const config = {
    http: {
      routers: { web: { rule: `Host(\`${DOMAIN}\`)`, service: "web", tls: {} } },
      services: { web: { loadBalancer: { servers } } },
    },
    tls: { certificates: [{ certFile: "both.pem", keyFile: "both.pem" }] },
  };
  await machine.sh("cat >routes.yml", JSON.stringify(config));
  const silent = "--global.checkNewVersion=false --global.sendAnonymousUsage=false";
  const flags = "--entryPoints.https.address=:9443 --providers.file.filename=routes.yml";
  await machine.daemon("traefik", `${traefikProgram()} ${silent} ${flags}`);
  return { name: "Traefik", port: 9443, pid: daemonPid("traefik"), rounds: [] };
}

/** The last words of curl and wrk. */
function requestOf({ port, hasKeys }: Proxy): string {
  if (hasKeys === undefined) return `https://${DOMAIN}:${port}/`;
  return `-H 'Authorization: Basic ${btoa(LOGIN)}' https://${KEYS_DOMAIN}:${port}/api/`;
}

async function load(machines: Machines, proxy: Proxy, seconds: number): Promise<Round> {
  const { pid } = proxy;
  const before = await usageOf(machines.at(1), pid);
  const nodeBefore = await usageOf(machines.at(1), daemonPid("node"));
  const flags = `-t1 -c${CONNECTIONS} -d${seconds}${proxy.isPost ? " -s post.lua" : ""}`;
  const report = await machines.client.sh(`wrk ${flags} ${requestOf(proxy)}`);
  const { cpuMs, mib } = await usageOf(machines.at(1), pid);
  const node = await usageOf(machines.at(1), daemonPid("node"));
  const requests = Number(/(\d+) requests in/.exec(report)?.[1]);
  const faults = report.match(/(?<=(connect|read|write|timeout|responses:) )\d+/g) ?? [];
  return {
    perSecond: Number(/Requests\/sec:\s+(\d+)/.exec(report)?.[1]),
    micros: (1_000 * (cpuMs - before.cpuMs)) / requests,
    nodeMicros: (1_000 * (node.cpuMs - nodeBefore.cpuMs)) / requests,
    mib,
    errors: faults.reduce((sum, each) => sum + Number(each), 0),
  };
}

function middle({ rounds }: Proxy, key: keyof Round): number {
  return median(rounds.map((round) => round[key]));
}

function errorsOf({ rounds }: Proxy): number {
  return rounds.reduce((sum, { errors }) => sum + errors, 0);
}

/** Returns the addresses of the tasks. `redirect` and `protocol` would change their work. */
async function startTasks(machines: Machines): Promise<readonly string[]> {
  const [one, { client }] = [machines.at(1), machines];
  const keys = {
    name: `${KEYS_DOMAIN}/api`,
    headers: { "Strict-Transport-Security": "max-age=31536000", "X-Frame-Options": "DENY" },
    password: "logins",
    allow: [client.host],
    strip_prefix: true,
    sticky: true,
    plain_http: true,
  };
  const deploy = { ...on(one), replicas: 3 };
  // A domain whose routes all have plain HTTP would get no certificate.
  const domain = [DOMAIN, KEYS_DOMAIN, keys];
  const web = server(one, { command: NGINX, deploy, "x-orch": { domain } });
  await one.sh(`echo ${LOGIN} >logins`);
  await one.run("speed", { services: { web }, secrets: { logins: { file: "logins" } } });
  const hosts = `${one.host} ${DOMAIN} ${KEYS_DOMAIN}`;
  await client.sh(`echo ${hosts} >/run/hosts; mount --bind /run/hosts /etc/hosts`);
  return (await machines.containers("speed.web", 3)).map(({ address }) => address);
}

/** The proxies and all tasks share the first machine, so that the tunnel hides no difference. */
export async function measureRequests(
  machines: Machines,
  rounds: number,
  seconds: number,
): Promise<Goals> {
  const [one, { client }] = [machines.at(1), machines];
  const tasks = await startTasks(machines);
  await one.sh(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \\
    -subj /CN=${DOMAIN} -addext subjectAltName=DNS:${DOMAIN} -keyout - >both.pem`);
  const orch: Proxy = { name: "orch, a plain route", port: 443, pid: ORCH_HAPROXY, rounds: [] };
  const keyed: Proxy = { ...orch, name: "orch, a route with all keys", hasKeys: true, rounds: [] };
  const unlogged: Proxy = { ...orch, name: "orch without its access log", rounds: [] };
  await startBefore(one, DOMAIN, tasks);
  const before: Proxy = {
    name: `orch at ${BEFORE}`,
    port: BEFORE_PORT,
    pid: daemonPid("before"),
    rounds: [],
  };
  const [hand, traefik] = [await startHaproxy(one, tasks), await startTraefik(one, tasks)];
  await client.sh("cat >post.lua", 'wrk.method = "POST"; wrk.body = "a=1"');
  const posts = [before, orch, traefik].map(({ name, port, pid }): Proxy => ({
    name: `POST: ${name}`,
    port,
    pid,
    isPost: true,
    rounds: [],
  }));
  const proxies = [before, orch, keyed, unlogged, hand, traefik, ...posts];
  for (const proxy of proxies) {
    const patient = "--retry 30 --retry-delay 1 --retry-all-errors";
    await client.sh(`curl -ksSf -m 3 ${patient} ${requestOf(proxy)}`);
    await load(machines, proxy, 1);
  }
  for (let i = 0; i < rounds; i++)
    for (const proxy of i % 2 === 0 ? proxies : proxies.toReversed()) {
      if (proxy.port === orch.port) {
        await one.sh(`orch ingress enable --${proxy === unlogged ? "no-" : ""}access-log`);
        await load(machines, proxy, 1);
      }
      proxy.rounds.push(await load(machines, proxy, seconds));
    }
  await one.sh("orch ingress enable --access-log");
  const title = `${CONNECTIONS} clients over TLS, medians of ${rounds} rounds`;
  heading(title, "requests/s", "CPU us each", "node us", "MiB", "errors");
  for (const proxy of proxies) {
    const cells = [
      middle(proxy, "micros").toFixed(1),
      middle(proxy, "nodeMicros").toFixed(1),
      middle(proxy, "mib").toFixed(0),
    ];
    row(proxy.name, middle(proxy, "perSecond"), ...cells, errorsOf(proxy));
  }
  for (const name of ["hand", "traefik", "before", "before-log"]) await one.end(name, "KILL");
  await one.sh("orch stop speed --yes");
  const goal = (text: string, other: Proxy, least: number): Goals => {
    const ratio = middle(orch, "perSecond") / middle(other, "perSecond");
    const isMet = ratio >= least && errorsOf(orch) + errorsOf(keyed) + errorsOf(other) === 0;
    return { [`${text}, without errors (${ratio.toFixed(2)} x)`]: isMet };
  };
  return {
    ...goal(`${SHARE_WITH_LOG} x the requests without the access log`, unlogged, SHARE_WITH_LOG),
    ...goal(`${SHARE_OF_HAPROXY} x the requests of HAProxy by hand`, hand, SHARE_OF_HAPROXY),
    ...goal(`${SHARE_OF_BEFORE} x the requests of ${BEFORE}`, before, SHARE_OF_BEFORE),
    ...goal(`${TIMES_TRAEFIK} x the requests of Traefik`, traefik, TIMES_TRAEFIK),
  };
}
