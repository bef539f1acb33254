import { IMAGE } from "../../test/fixtures/machine-image.ts";
import { Traffic } from "../../test/fixtures/traffic.ts";
import { NGINX } from "../network/image.ts";
import { heading, row } from "../network/table.ts";
import { say } from "../runtime/machine.ts";
import { ORCH, type Site, swarm } from "./site.ts";

const PACE = { everyMs: 50, timeoutMs: 5_000 };
/** So many good answers in a row come before and after the updates. */
const CALM = 100;

/** Swarm needs the health check and this order to update without a gap. */
function services(port: number, version: number): object {
  const test = ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1/"];
  const web = {
    image: IMAGE,
    command: NGINX,
    environment: { VERSION: String(version) },
    // As in the official image: with this signal, nginx completes its requests.
    stop_signal: "SIGQUIT",
    healthcheck: { test, interval: "10s" },
    ports: [`${port}:80`],
    deploy: { replicas: 3, update_config: { order: "start-first", monitor: "5s" } },
  };
  return { web };
}

/** A client asks the servers in turn, and repeats no request. */
export async function measureUpdates(site: Site, updates: number): Promise<void> {
  const [first] = site;
  heading(`${updates} updates of three replicas`, "requests", "failed", "over 1 s", "s for each");
  for (const contender of [ORCH, swarm("plain")]) {
    await contender.deploy(first, services(contender.port, 0));
    const targets = site.map(({ address }) => `http://${address}:${contender.port}/`);
    const traffic = new Traffic(null, { ...PACE, targets });
    await traffic.next(CALM, ({ isOk }) => isOk);
    const startMs = Date.now();
    for (let version = 1; version <= updates; version++)
      await contender.deploy(first, services(contender.port, version));
    const eachS = (Date.now() - startMs) / 1_000 / updates;
    await traffic.next(CALM, ({ isOk }) => isOk);
    const failed = (await traffic.stop()).filter(({ atMs }) => atMs >= startMs);
    const asked = traffic.samples.filter(({ atMs }) => atMs >= startMs);
    // A lost SYN is sent again after a second.
    const slow = asked.filter(({ isOk, tookMs }) => isOk && tookMs >= 1_000);
    row(contender.name, asked.length, failed.length, slow.length, eachS.toFixed(0));
    for (const text of new Set(failed.map((each) => each.text))) say(`  ${text}`);
    await contender.remove(first);
  }
}
