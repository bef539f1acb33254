import { setTimeout as sleep } from "node:timers/promises";
import type { Condition } from "../../contract/conditions.ts";
import { present } from "../../lib/assert.ts";
import { server } from "../../test/fixtures/machine-image.ts";
import type { Container, Machines } from "../../test/fixtures/machines.ts";
import { heading, row } from "../network/table.ts";
import type { Goals } from "./usage.ts";

/* Three replicas without a health check get five new visitors a second, who wait 2 s each. */

const DOMAIN = "sick.example.com";
const VISITS = 350;
const EVERY_MS = 200;
const HAND_PORT = 8444;
/** A proxy excuses a task's first seconds. */
const WARM_MS = 12_000;
const MOST = { failed: 5, namedS: 30 } as const;

const FAULTS = {
  "one replica hangs": "for pid in $(pidof nginx); do [ $pid = 1 ] || kill -STOP $pid; done",
  "one replica answers 500": "touch /tmp/broken",
} as const;

function fileOf(config: string, name: string): object {
  const command = `nginx -e stderr -c /etc/${config}.conf`;
  const keys = { command, environment: { RUN: name }, "x-orch": { domain: DOMAIN } };
  return { services: { web: server(null, { ...keys, deploy: { replicas: 3 } }) } };
}

/** Returns how many visits have failed. */
async function visit(machines: Machines, port: number): Promise<number> {
  const url = `--resolve ${DOMAIN}:${port}:${machines.at(1).host} https://${DOMAIN}:${port}/`;
  const one = `curl -ksf -m 2 -o /dev/null ${url} || echo failed`;
  const script = `for i in $(seq ${VISITS}); do (${one}) & sleep ${EVERY_MS / 1_000}; done; wait`;
  return (await machines.client.sh(script, "", 300)).match(/failed/g)?.length ?? 0;
}

async function startHaproxy(machines: Machines, tasks: readonly Container[]): Promise<void> {
  const checks = "check inter 2s observe layer7 error-limit 3 on-error mark-down";
  const config = `
    listen https
      mode http
      timeout connect 2s
      timeout client 50s
      timeout server 50s
      bind :${HAND_PORT} ssl crt sick.pem alpn h2,http/1.1
      balance leastconn
      option httpchk GET /
      ${tasks.map(({ address }, i) => `server s${i} ${address}:80 ${checks}`).join("\n")}\n`;
  await machines.at(1).sh("cat >sick.cfg", config);
  await machines.at(1).daemon("sick", "haproxy -f sick.cfg");
}

/** Returns the seconds until the status names a task, or NaN. */
async function untilNamed(machines: Machines): Promise<number> {
  const startMs = performance.now();
  while (performance.now() - startMs < VISITS * EVERY_MS) {
    const all = await machines.at(2).get<readonly Condition[]>("/v1/conditions");
    if (all.some(({ code }) => code === "task-sick")) return (performance.now() - startMs) / 1_000;
    await sleep(500);
  }
  return Number.NaN;
}

export async function measureSickness(machines: Machines): Promise<Goals> {
  const [one, goals] = [machines.at(1), new Map<string, boolean>()];
  await one.sh(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \\
    -subj /CN=${DOMAIN} -keyout - >sick.pem`);
  heading(`failed visits of ${VISITS}`, "orch", "by hand", "named in s");
  for (const [name, script] of Object.entries(FAULTS)) {
    await one.run("sick", fileOf("moody", name));
    const tasks = await machines.containers("sick.web", 3);
    await startHaproxy(machines, tasks);
    await sleep(WARM_MS);
    const { machine, id } = present(tasks[0], "a task runs");
    await machine.docker(`exec -i ${id} sh -e`, script);
    const all = [visit(machines, 443), visit(machines, HAND_PORT), untilNamed(machines)] as const;
    const [failed, byHand, namedS] = await Promise.all(all);
    await one.end("sick", "KILL");
    row(name, failed, byHand, namedS.toFixed(0));
    goals.set(`${name}: at most ${MOST.failed} visits fail`, failed <= MOST.failed);
    goals.set(`${name}: it is named within ${MOST.namedS} s`, namedS <= MOST.namedS);
  }
  await one.run("sick", fileOf("moody", "good"));
  const release = one.attempt(
    "orch run --name sick -",
    JSON.stringify(fileOf("broken", "bad")),
    300,
  );
  const [failed, { code }] = await Promise.all([visit(machines, 443), release]);
  row(`a release answers 500 (exit code ${code})`, failed, "-", "-");
  goals.set("the broken release exits with 1, and no visitor meets it", code === 1 && failed === 0);
  await one.sh("orch stop sick --yes");
  return Object.fromEntries(goals);
}
