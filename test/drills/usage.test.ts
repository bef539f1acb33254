import { expect, test } from "vitest";
import type { Figure, UsageHistoryView } from "../../contract/usage.ts";
import { on, server } from "../fixtures/machine-image.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { need } from "../needs/need.ts";

// Covers: node/features/usage/

/* The usage history with Docker and HAProxy. */

const machines = testMachines(2);
const [one, two, client] = [machines.at(1), machines.at(2), machines.client];
const LONG = { timeout: 150_000, interval: 1_000 };
const SHOP = "shop.example.com";

function peak({ series }: UsageHistoryView, figure: Figure): number {
  return Math.max(0, ...(series[0]?.figures[figure] ?? []).map((value) => value ?? 0));
}

async function peakOf(query: string, figure: Figure): Promise<number> {
  return peak(await one.get(`/v1/usage?${query}`), figure);
}

test(
  "containers and requests are in the history of another node",
  { timeout: 400_000 },
  async () => {
    need("haproxy");
    await machines.start();
    await machines.form(2);
    await one.sh("orch ingress enable --internal-ca");
    const web = (replicas: number): object =>
      server(null, {
        expose: ["80"],
        "x-orch": { domain: SHOP },
        deploy: { ...on(two), replicas },
      });
    const deploy = { ...on(two), resources: { limits: { cpus: "0.1" } } };
    const burner = server(null, { command: "sh -c 'while :; do :; done'", deploy });
    await one.run("shop", { services: { burner, web: web(1) } });
    await expect.poll(() => peakOf("of=job&name=shop", "cpuMilli"), LONG).toBeGreaterThan(20);
    expect(await peakOf("of=job&name=shop", "cpuMilli")).toBeLessThan(200);
    expect(await peakOf("of=job&name=shop", "memoryMib")).toBeGreaterThan(0);

    const afterRequest = async (figure: Figure): Promise<number> => {
      await client.attempt(`curl -sk -m 20 --resolve ${SHOP}:443:${two.host} https://${SHOP}/`);
      return peakOf(`of=route&name=${SHOP}`, figure);
    };
    await expect.poll(() => afterRequest("requestsPerS"), LONG).toBeGreaterThan(0);
    expect(await peakOf(`of=route&name=${SHOP}`, "p95Ms")).toBeGreaterThan(0);
    await one.run("shop", { services: { web: web(0) } });
    await expect.poll(() => afterRequest("errorsPerS"), LONG).toBeGreaterThan(0);

    await two.powerOff();
    const load = await one.get<UsageHistoryView>(`/v1/usage?of=node&name=${two.name}`);
    expect(load.lacks).toEqual([{ node: two.name, reason: "unreachable" }]);
    expect(peak(load, "cpuMilli")).toBeGreaterThan(0);
  },
);
