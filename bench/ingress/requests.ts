import { sum } from "../../lib/collections.ts";
import type { Machine } from "../../test/fixtures/machine.ts";
import { on, server } from "../../test/fixtures/machine-image.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { traefikProgram } from "../../test/needs/newer.ts";
import { median } from "../consensus/numbers.ts";
import { NGINX } from "../network/image.ts";
import { heading, row } from "../network/table.ts";
import { daemonPid, type Goals, ORCH_HAPROXY, usageOf } from "./usage.ts";

const LOGIN = "visitor:open-sesame";
const CONNECTIONS = 64;
const REPLICAS = [1, 2, 3] as const;
const TIMES_TRAEFIK = { GET: 1.5, POST: 1 } as const;
const KEYS_DOMAIN = "keys.example.com";

const domainOf = (replicas: number): string => `r${replicas}.example.com`;

/** One kind of request to one proxy. */
interface Target {
  readonly name: string;
  /** The last words of curl and wrk. */
  readonly request: string;
  readonly isPost: boolean;
  /** See `usageOf`. */
  readonly pid: string;
  readonly rounds: Round[];
}

type Round = Readonly<Record<"perSecond" | "micros" | "mib" | "errors", number>>;

/** The addresses of each service's tasks, in the order of `REPLICAS`. */
type Addresses = readonly (readonly string[])[];

function byService(entry: (replicas: number, at: number) => object): object {
  return Object.fromEntries(REPLICAS.map((replicas, at) => [`r${replicas}`, entry(replicas, at)]));
}

async function startPeers(machine: Machine, addresses: Addresses): Promise<void> {
  const hand = `
    global
      maxconn 4000
    defaults
      mode http
      option forwardfor
      timeout connect 5s
      timeout client 50s
      timeout server 50s
    listen https
      bind :8443 ssl crt both.pem alpn h2,http/1.1
      ${(addresses.at(-1) ?? []).map((address, i) => `server s${i} ${address}:80`).join("\n")}\n`;
  await machine.sh("cat >hand.cfg", hand);
  await machine.daemon("hand", "haproxy -f hand.cfg");
  const routers = byService((n) => ({
    rule: `Host(\`${domainOf(n)}\`)`,
    service: `r${n}`,
    tls: {},
  }));
  const services = byService((_, at) => ({
    loadBalancer: { servers: addresses[at]?.map((address) => ({ url: `http://${address}` })) },
  }));
  const tls = { certificates: [{ certFile: "both.pem", keyFile: "both.pem" }] };
  await machine.sh("cat >routes.yml", JSON.stringify({ http: { routers, services }, tls }));
  const silent = "--global.checkNewVersion=false --global.sendAnonymousUsage=false";
  const flags = "--entryPoints.https.address=:9443 --providers.file.filename=routes.yml";
  await machine.daemon("traefik", `${traefikProgram()} ${silent} ${flags}`);
}

async function load(machines: Machines, target: Target, seconds: number): Promise<Round> {
  const before = await usageOf(machines.at(1), target.pid);
  const flags = `-t1 -c${CONNECTIONS} -d${seconds}${target.isPost ? " -s post.lua" : ""}`;
  const report = await machines.client.sh(`wrk ${flags} ${target.request}`);
  const { cpuMs, mib } = await usageOf(machines.at(1), target.pid);
  const faults = report.match(/(?<=(connect|read|write|timeout|responses:) )\d+/g) ?? [];
  return {
    perSecond: Number(/Requests\/sec:\s+(\d+)/.exec(report)?.[1]),
    micros: (1_000 * (cpuMs - before.cpuMs)) / Number(/(\d+) requests in/.exec(report)?.[1]),
    mib,
    errors: sum(faults.map(Number)),
  };
}

function middle({ rounds }: Target, key: keyof Round): number {
  return median(rounds.map((round) => round[key]));
}

function errorsOf({ rounds }: Target): number {
  return sum(rounds.map(({ errors }) => errors));
}

/** The keys lack `redirect` and `protocol`, because these would change the tasks' work. */
async function deploy(machines: Machines, version: number): Promise<Addresses> {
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
  const services = REPLICAS.map((replicas) => {
    // A domain whose routes all have plain HTTP would get no certificate.
    const domain = [domainOf(replicas), ...(replicas === 3 ? [KEYS_DOMAIN, keys] : [])];
    const settings = { command: NGINX, environment: { version }, "x-orch": { domain } };
    return [`r${replicas}`, server(one, { ...settings, deploy: { ...on(one), replicas } })];
  });
  const secrets = { logins: { file: "logins" } };
  await one.run("speed", { services: Object.fromEntries(services), secrets });
  const tasks = await Promise.all(REPLICAS.map((n) => machines.containers(`speed.r${n}`, n)));
  return tasks.map((each) => each.map(({ address }) => address));
}

function targetOf(name: string, request: string, pid: string, method = "GET"): Target {
  return { name: `${method}, ${name}`, request, pid, isPost: method === "POST", rounds: [] };
}

async function measure(
  machines: Machines,
  phase: string,
  rounds: number,
  seconds: number,
): Promise<Goals> {
  const pairs = Object.entries(TIMES_TRAEFIK).flatMap(([method, least]) =>
    REPLICAS.map((n) => ({
      least,
      own: targetOf(`${n} replicas, orch`, `https://${domainOf(n)}/`, ORCH_HAPROXY, method),
      peer: targetOf(
        `${n} replicas, Traefik`,
        `https://${domainOf(n)}:9443/`,
        daemonPid("traefik"),
        method,
      ),
    })),
  );
  const keyed = `-H 'Authorization: Basic ${btoa(LOGIN)}' https://${KEYS_DOMAIN}/api/`;
  const targets = [
    ...pairs.flatMap(({ own, peer }) => [own, peer]),
    targetOf("3 replicas, orch with all keys", keyed, ORCH_HAPROXY),
    targetOf("3 replicas, HAProxy by hand", `https://${domainOf(3)}:8443/`, daemonPid("hand")),
  ];
  for (const { request } of targets)
    await machines.client.sh(
      `curl -ksSf -m 3 --retry 30 --retry-delay 1 --retry-all-errors ${request}`,
    );
  for (let i = 0; i < rounds; i++)
    for (const target of i % 2 === 0 ? targets : targets.toReversed())
      target.rounds.push(await load(machines, target, seconds));
  heading(`${phase}, medians of ${rounds} rounds`, "requests/s", "CPU us each", "MiB", "errors");
  for (const target of targets) {
    const cells = [middle(target, "micros").toFixed(1), middle(target, "mib").toFixed(0)];
    row(target.name, middle(target, "perSecond"), ...cells, errorsOf(target));
  }
  const goals = pairs.map(({ least, own, peer }) => {
    const ratio = middle(own, "perSecond") / middle(peer, "perSecond");
    const text = `${phase}, ${own.name}: ${least} x Traefik, without errors (${ratio.toFixed(2)} x)`;
    return [text, ratio >= least && errorsOf(own) === 0] as const;
  });
  return Object.fromEntries(goals);
}

/** The proxies and all tasks share the first machine, so that the tunnel hides no difference. */
export async function measureRequests(
  machines: Machines,
  rounds: number,
  seconds: number,
): Promise<Goals> {
  const [one, { client }] = [machines.at(1), machines];
  const domains = [...REPLICAS.map(domainOf), KEYS_DOMAIN].join(" ");
  await client.sh(`echo ${one.host} ${domains} >/run/hosts; mount --bind /run/hosts /etc/hosts`);
  await client.sh("cat >post.lua", 'wrk.method = "POST"; wrk.body = "a=1"');
  await one.sh(`echo ${LOGIN} >logins
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=example.com \\
    -addext 'subjectAltName=DNS:*.example.com' -keyout - >both.pem`);
  const goals = {};
  for (const [version, phase] of ["after a first deployment", "after an update"].entries()) {
    await startPeers(one, await deploy(machines, version));
    Object.assign(goals, await measure(machines, phase, rounds, seconds));
    for (const name of ["hand", "traefik"]) await one.end(name, "KILL");
  }
  await one.sh("orch stop speed --yes");
  return goals;
}
