import { setImmediate as settled } from "node:timers/promises";
import { expect, test } from "vitest";
import type { EventView } from "../../contract/cluster.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { domainView, ingressView, jobView } from "../../test/fixtures/views.ts";
import { parseAnswer } from "../boundary.ts";
import { IngressWatch } from "./ingress-watch.ts";
import { EMPTY } from "./snapshot.ts";

const BOTH = ["/v1/ingress", "/v1/domains"];
const NEVER_ENABLED = { "/v1/ingress": { settings: null, proxies: [] }, "/v1/domains": [] };
const ENABLED = { "/v1/ingress": ingressView({}), "/v1/domains": [domainView()] };

/** `at` returns what the watch asks for at that second. */
function watching(answers: Record<string, unknown> | OrchError) {
  const cluster = { answers, asked: new Array<string>() };
  const get = async <Body>(path: string): Promise<Body> => {
    cluster.asked.push(path);
    if (cluster.answers instanceof OrchError) throw cluster.answers;
    return parseAnswer<Body>(JSON.stringify(cluster.answers[path]));
  };
  let nowMs = 0;
  const watch = new IngressWatch(
    { get },
    () => undefined,
    () => nowMs,
  );
  const at = async (second: number, job = jobView()): Promise<readonly string[]> => {
    nowMs = second * 1_000;
    watch.refresh({ ...EMPTY, jobs: [job] }, "host");
    await settled();
    return cluster.asked.splice(0);
  };
  return { cluster, watch, at };
}

function event(type: string, config: string): EventView {
  return parseAnswer<EventView>(JSON.stringify({ type, config }));
}

test("an ingress that was never enabled is read again only after a change", async () => {
  const { watch, at } = watching(NEVER_ENABLED);
  expect(await at(0)).toEqual(BOTH);
  watch.note(event("config", "other"));
  expect(await at(3_600, jobView({}, { healthy: 0 }))).toEqual([]);
  watch.note(event("config", "ingress:settings"));
  expect(await at(3_601)).toEqual(BOTH);
  expect(await at(3_602, jobView({ version: 2 }))).toEqual(["/v1/domains"]);
});

test("an enabled ingress is polled, and its routes follow certificates and tasks", async () => {
  const { watch, at } = watching(ENABLED);
  await at(0);
  expect(await at(1)).toEqual(BOTH);
  await at(1.5);
  expect(await at(5)).toEqual([]);
  expect(await at(6.5)).toEqual(BOTH);
  watch.note(event("secret", "ingress:acme:shop.example.com"));
  expect(await at(7)).toEqual(["/v1/domains"]);
  expect(await at(7.1, jobView({}, { healthy: 0 }))).toEqual([]);
  expect(await at(8, jobView({}, { healthy: 0 }))).toEqual(["/v1/domains"]);
});

test("a read that fails is shown and repeated", async () => {
  const { cluster, watch, at } = watching(new OrchError(fault("unreachable", "", "")));
  await at(0);
  expect(watch.seen.fault?.code).toBe("unreachable");
  cluster.answers = NEVER_ENABLED;
  await at(1);
  expect(watch.seen).toMatchObject({ domains: [], fault: null });
});
