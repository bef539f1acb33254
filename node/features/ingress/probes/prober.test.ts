import { expect, test, vi } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { overlayShop } from "../../../../test/fixtures/overlay-shop.ts";
import { Prober } from "./prober.ts";
import type { ProbeOutcome } from "./request.ts";
import { probesOf, RouteProbes } from "./route-probes.ts";

const ROUTE = { domain: "a.test", path: "/", port: 80 };

function site(outcome: ProbeOutcome, ports: readonly number[] = []) {
  const [cluster, web] = [overlayShop(), serviceSpec("web", { routes: [ROUTE] })];
  cluster.put("site", web);
  cluster.settle();
  const job = present(cluster.state.jobs.get("site"), "it was submitted");
  const request = vi.fn<() => Promise<ProbeOutcome>>().mockResolvedValue(outcome);
  let nowMs = 0;
  const prober = new Prober({
    request,
    portsOf: () => Promise.resolve(ports),
    nowMs: () => nowMs,
    exists: () => true,
  });
  /** Each second has a new manager. */
  const second = async () => {
    const manager = new RouteProbes((probe) => prober.check(probe));
    await manager.refresh(cluster.state);
    nowMs += 1_000;
    return manager.resultOf(probesOf(cluster.state, job, web, ROUTE));
  };
  return { cluster, request, second };
}

test.for([
  ["refused", [], 60],
  ["refused", [3000], 10],
  ["silent", [], 60],
  ["closed", [], 10],
  ["not-http", [], 0],
] as const)(
  "%s with the ports %j fails after %i s, until it answers",
  async ([outcome, ports, s]) => {
    const { request, second } = site(outcome, ports);
    for (let i = 0; i <= s; i++) expect((await second()).isFailing).toBe(i === s);
    request.mockResolvedValue("answered");
    expect(await second()).toMatchObject({ outcome: "answered", isFailing: false });
  },
);

test("each attempt gets one request, and a late one is no success", async () => {
  const { cluster, request, second } = site("answered");
  for (let i = 0; i < 3; i++) expect((await second()).outcome).toBe("answered");
  cluster.report(cluster.task("site", "web", 1), "running", { attempts: 2 });
  request.mockReturnValue(new Promise(() => {}));
  for (let i = 0; i < 3; i++) expect((await second()).outcome).toBe("silent");
  expect(request).toHaveBeenCalledTimes(2);
});

test("a port with another protocol is tried ever more rarely", async () => {
  const { request, second } = site("https");
  for (let i = 0; i < 120; i++) await second();
  expect(request.mock.calls.length).toBeLessThan(10);
});
