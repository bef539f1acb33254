import type { Machine } from "../../test/fixtures/machine.ts";
import { on, server } from "../../test/fixtures/machine-image.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { pathOf } from "../../test/needs/programs.ts";
import { median } from "../consensus/numbers.ts";
import { NGINX } from "../network/image.ts";
import { heading, row } from "../network/table.ts";
import { daemonPid, type Goals, ORCH_HAPROXY, usageOf } from "./usage.ts";

const DOMAIN = "speed.example.com";
const CONNECTIONS = 64;
const SHARE_OF_HAPROXY = 0.9;
const SHARE_WITH_LOG = 0.9;

interface Proxy {
  readonly name: string;
  readonly port: number;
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
  await machine.daemon("traefik", `traefik ${silent} ${flags}`);
  return { name: "Traefik", port: 9443, pid: daemonPid("traefik"), rounds: [] };
}

async function load(machines: Machines, { port, pid }: Proxy, seconds: number): Promise<Round> {
  const before = await usageOf(machines.at(1), pid);
  const nodeBefore = await usageOf(machines.at(1), daemonPid("node"));
  const flags = `-t1 -c${CONNECTIONS} -d${seconds}`;
  const report = await machines.client.sh(`wrk ${flags} https://${DOMAIN}:${port}/`);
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

/** The proxies and both tasks share the first machine, so that the tunnel hides no difference. */
export async function measureRequests(
  machines: Machines,
  rounds: number,
  seconds: number,
): Promise<Goals> {
  const [one, { client }] = [machines.at(1), machines];
  const deploy = { ...on(one), replicas: 2 };
  const web = server(one, { command: NGINX, deploy, "x-orch": { domain: DOMAIN } });
  await one.run("speed", { services: { web } });
  const tasks = (await machines.containers("speed.web", 2)).map(({ address }) => address);
  await client.sh(`echo ${one.host} ${DOMAIN} >/run/hosts; mount --bind /run/hosts /etc/hosts`);
  await one.sh(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \\
    -subj /CN=${DOMAIN} -addext subjectAltName=DNS:${DOMAIN} -keyout - >both.pem`);
  const orch: Proxy = { name: "orch", port: 443, pid: ORCH_HAPROXY, rounds: [] };
  const hand = await startHaproxy(one, tasks);
  const traefik = pathOf("traefik") === null ? null : await startTraefik(one, tasks);
  const unlogged: Proxy = { ...orch, name: "orch without its access log", rounds: [] };
  const proxies = [orch, unlogged, hand, ...(traefik === null ? [] : [traefik])];
  for (const proxy of proxies) {
    const patient = "--retry 30 --retry-delay 1 --retry-all-errors";
    await client.sh(`curl -ksSf -m 3 ${patient} https://${DOMAIN}:${proxy.port}/`);
    await load(machines, proxy, 1);
  }
  for (let i = 0; i < rounds; i++)
    for (const proxy of i % 2 === 0 ? proxies : proxies.toReversed()) {
      if (proxy.port === orch.port) {
        await one.sh(`orch ingress enable --${proxy === orch ? "" : "no-"}access-log`);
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
  await one.end("hand", "KILL");
  if (traefik !== null) await one.end("traefik", "KILL");
  await one.sh("orch stop speed --yes");
  const goal = (text: string, other: Proxy, least: number): Goals => {
    const ratio = middle(orch, "perSecond") / middle(other, "perSecond");
    const isMet = ratio >= least && errorsOf(orch) + errorsOf(other) === 0;
    return { [`${text}, without errors (${ratio.toFixed(2)} x)`]: isMet };
  };
  return {
    ...goal(`${SHARE_WITH_LOG} x the requests without the access log`, unlogged, SHARE_WITH_LOG),
    ...goal(`${SHARE_OF_HAPROXY} x the requests of HAProxy by hand`, hand, SHARE_OF_HAPROXY),
    ...(traefik === null
      ? { "ahead of Traefik (not checked, because `traefik` is not in PATH)": false }
      : goal("ahead of Traefik", traefik, 1)),
  };
}
