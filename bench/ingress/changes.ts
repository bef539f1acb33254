import { setTimeout as sleep } from "node:timers/promises";
import type { DomainView } from "../../contract/ingress.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import { IMAGE, on, server } from "../../test/fixtures/machine-image.ts";
import type { Machine } from "../../test/fixtures/machine.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { until } from "../../test/fixtures/node-process.ts";
import { Traffic } from "../../test/fixtures/traffic.ts";
import { NGINX } from "../network/image.ts";
import { heading, row } from "../network/table.ts";
import { say } from "../runtime/machine.ts";
import { daemonPid, type Goals, ORCH_HAPROXY, type Usage, usageOf } from "./usage.ts";

/*
 * The second machine has the task, and gets the requests that show when a
 * domain is served. So the HAProxy of the third does nothing but take the changes.
 */

const REPEATS = 5;
/** The work that follows a change within this time counts too. */
const SETTLE_MS = 500;
const WAIT_MS = 600_000;
const DOMAINS = [10, 1_000];
const SERVICES_PER_JOB = 10;

/** A service whose changes are measured. It has one domain at a time. */
class Site {
  readonly #machines: Machines;
  #version = 0;
  #name = 0;

  constructor(machines: Machines) {
    this.#machines = machines;
  }

  /** Returns the time until the new domain is served. */
  async rename(traffic: Traffic): Promise<number> {
    const target = `https://site${++this.#name}.example.com@${this.#machines.at(2).host}/`;
    const startMs = Date.now();
    traffic.aim([target]);
    await this.#put();
    const look = (): number | null => {
      const first = traffic.samples.find((each) => each.target === target && each.isOk);
      return first === undefined ? null : first.atMs + first.tookMs - startMs;
    };
    const tookMs = await until(() => `${target} is not served`, look, WAIT_MS);
    traffic.aim([]);
    return tookMs;
  }

  /** Returns the time until the update has ended. */
  async replaceTask(): Promise<number> {
    const startMs = Date.now();
    this.#version += 1;
    await this.#put();
    const look = async (): Promise<true | null> => {
      const { services } = await this.#machines.at(2).get<JobView>("/v1/jobs/site");
      return services[0]?.rollout?.state !== "running" || null;
    };
    await until(() => "The update does not end", look, WAIT_MS, 100);
    return Date.now() - startMs;
  }

  #put(): Promise<void> {
    const web = server(null, {
      command: NGINX,
      environment: { VERSION: String(this.#version) },
      deploy: { ...on(this.#machines.at(2)), update_config: { monitor: "100ms" } },
      "x-orch": { domain: `site${this.#name}.example.com` },
    });
    return this.#machines.at(1).put("site", { services: { web } });
  }
}

/** Submits services without tasks, each with a domain, and waits until all nodes serve them. */
async function fill(machines: Machines, count: number): Promise<void> {
  const numbers = Array.from({ length: count }, (_, i) => i);
  const jobs = Map.groupBy(numbers, (number) => Math.floor(number / SERVICES_PER_JOB));
  const idle = { image: IMAGE, pull_policy: "never", deploy: { replicas: 0 } };
  for (const [job, some] of jobs) {
    const services = some.map((i) => [
      `s${i}`,
      { ...idle, "x-orch": { domain: `d${i}.example.com` } },
    ]);
    await machines.at(1).put(`idle${job}`, { services: Object.fromEntries(services) });
  }
  const look = async (): Promise<true | null> => {
    const all = await machines.at(1).get<DomainView[]>("/v1/domains");
    return all.every(({ state, certificate }) => certificate && state !== "waiting") || null;
  };
  await until(() => "Some domains have no certificate", look, WAIT_MS, 1_000);
}

/** The manager and a node that is not the manager. */
async function roles(machines: Machines): Promise<readonly Machine[]> {
  const views = await Promise.all(machines.all.map((each) => each.get<LocalView>("/debug/raft")));
  const manager = machines.at(1 + views.findIndex(({ role }) => role === "leader"));
  return [manager, machines.at(manager.number === 3 ? 1 : 3)];
}

function usages(machines: Machines, nodes: readonly Machine[]): Promise<readonly Usage[]> {
  return Promise.all([
    ...nodes.map((each) => usageOf(each, daemonPid("node"))),
    usageOf(machines.at(3), ORCH_HAPROXY),
  ]);
}

/** Prints the means of some runs of `work`, which returns its time. */
async function measure(
  machines: Machines,
  label: string,
  repeats: number,
  work: () => Promise<number>,
): Promise<void> {
  const nodes = await roles(machines);
  const before = await usages(machines, nodes);
  let sumMs = 0;
  for (let i = 0; i < repeats; i++) {
    sumMs += await work();
    await sleep(SETTLE_MS);
  }
  const after = await usages(machines, nodes);
  const cpu = after.map(({ cpuMs }, i) =>
    ((cpuMs - (before[i]?.cpuMs ?? NaN)) / repeats).toFixed(1),
  );
  row(label, Math.round(sumMs / repeats), ...cpu, after[2]?.pid === before[2]?.pid ? "no" : "yes");
}

export async function measureChanges(machines: Machines): Promise<Goals> {
  const term = async (): Promise<number> =>
    (await machines.at(1).get<LocalView>("/debug/raft")).term;
  const [firstTerm, first] = [await term(), await usageOf(machines.at(3), ORCH_HAPROXY)];
  const site = new Site(machines);
  const traffic = new Traffic(machines.client, { targets: [], everyMs: 20, timeoutMs: 5_000 });
  await site.rename(traffic);
  for (const count of DOMAINS) {
    heading(`${count} domains`, "ms", "manager CPU", "node CPU", "HAProxy CPU", "reloaded");
    await measure(machines, "all services, until all have certificates", 1, async () => {
      const startMs = Date.now();
      await fill(machines, count - 1);
      return Date.now() - startMs;
    });
    await measure(machines, "no change", REPEATS, () => Promise.resolve(0));
    await measure(machines, "a new domain, until it is served", REPEATS, () =>
      site.rename(traffic),
    );
    await measure(machines, "one task replaced", REPEATS, () => site.replaceTask());
    const memory = (await usages(machines, await roles(machines))).map(({ mib }) => mib.toFixed(0));
    row("memory in MiB", "", ...memory);
  }
  await traffic.stop();
  say(`CPU is in ms, and includes the ${SETTLE_MS} ms after the change.`);
  return {
    "no election while the certificates are issued": (await term()) === firstTerm,
    "no change reloads HAProxy": (await usageOf(machines.at(3), ORCH_HAPROXY)).pid === first.pid,
  };
}
