import { setTimeout as delay } from "node:timers/promises";
import { server, serverOnEach } from "../../test/fixtures/machine-image.ts";
import type { Machine } from "../../test/fixtures/machine.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { type Sample, Traffic } from "../../test/fixtures/traffic.ts";
import { say } from "../runtime/machine.ts";
import { API, POSTGRES, PROXY } from "./image.ts";
import { heading, row } from "./table.ts";

/** Each request starts several processes. At a higher rate, two processors would be the limit. */
const PACE = { everyMs: 200, timeoutMs: 10_000 };
const REQUESTS_WHILE_OFF = 35;
const REQUESTS_BETWEEN = 10;

const ABOUT = `
Each of three machines runs nginx, an API, and Postgres with its own read-only copy of the data.
Each request passes all three, with new connections to service addresses. No part repeats a request.
The client sends ${1_000 / PACE.everyMs} requests a second to the machines in turn, and waits ${PACE.timeoutMs / 1_000} s for each answer.
Like a perfect load balancer, it leaves out a machine from its loss until its tasks run again.
A request that the machine is working on at its loss fails. It counts in the row before the loss.`;

function healthy(test: string): object {
  return { healthcheck: { test, interval: "5s", start_period: "60s" } };
}

const STACK = {
  services: {
    web: serverOnEach(3, 9001, {
      command: PROXY,
      ports: ["80:80"],
      ...healthy("nc 127.0.0.1 80 </dev/null"),
    }),
    api: serverOnEach(3, 9002, { command: API, ...healthy("nc 127.0.0.1 80 </dev/null") }),
    db: serverOnEach(3, 9003, {
      command: POSTGRES,
      user: "nobody",
      ...healthy("psql -h 127.0.0.1 -U shop -c select postgres"),
    }),
  },
};

function isGood({ isOk, text }: Sample): boolean {
  return isOk && text === "apples";
}

export async function measureStack(machines: Machines, rounds: number): Promise<void> {
  const members = machines.all.slice(0, 3);
  const without = (lost: Machine | null): string[] =>
    members.filter((each) => each !== lost).map(({ host }) => `http://${host}`);
  const whole = async (): Promise<void> => {
    for (const name of Object.keys(STACK.services)) await machines.containers(`shop.${name}`, 3);
  };
  await machines.at(1).put("shop", STACK);
  await whole();
  const traffic = new Traffic(machines.client, { ...PACE, targets: without(null) });
  await traffic.next(REQUESTS_BETWEEN, isGood);

  const phases = [{ label: "all machines are on", fromMs: Date.now() }];
  await traffic.next(REQUESTS_BETWEEN);
  for (const machine of Array.from({ length: rounds }, () => members).flat()) {
    // Otherwise the loss would always come just after an answer, when no request is under way.
    await delay(Math.random() * PACE.everyMs);
    phases.push({ label: `${machine.name} is off`, fromMs: Date.now() });
    traffic.aim(without(machine));
    await machine.powerOff();
    await traffic.next(REQUESTS_WHILE_OFF);
    phases.push({ label: `${machine.name} comes back`, fromMs: Date.now() });
    await machine.boot();
    await whole();
    traffic.aim(without(null));
    await traffic.next(REQUESTS_BETWEEN);
  }
  await traffic.stop();

  say(ABOUT);
  heading("Requests that began while", "sent", "failed", "over 1 s", "slowest ms");
  for (const [at, { label, fromMs }] of phases.entries()) {
    const toMs = phases[at + 1]?.fromMs ?? Date.now();
    const sent = traffic.samples.filter(({ atMs }) => fromMs <= atMs && atMs < toMs);
    const [failed, times] = [
      sent.filter((each) => !isGood(each)),
      sent.map(({ tookMs }) => tookMs),
    ];
    const slow = times.filter((tookMs) => tookMs > 1_000);
    row(label, sent.length, failed.length, slow.length, Math.round(Math.max(...times)));
    for (const { atMs, target, text } of failed.slice(0, 5))
      say(`  at ${atMs - fromMs} of ${toMs - fromMs} ms, ${target}: ${text}`);
  }
  await showClientAddress(machines);
  await machines.at(1).sh("orch job rm --force shop");
}

async function showClientAddress(machines: Machines): Promise<void> {
  const [client, one, three] = [machines.client, machines.at(1), machines.at(3)];
  const far = server(three, { command: PROXY, ports: ["81:80"] });
  await one.run("shop", { services: { ...STACK.services, far } });
  await client.sh(`curl -sSf -m 3 --retry 5 --retry-all-errors ${one.host}:81`);
  say(
    `\nThe client ${client.host} asks ${one.name}. The log of an nginx that runs only on ${three.name}:`,
  );
  say(await one.sh("orch logs --tail 1 shop.far"));
}
