import { expect, test } from "vitest";
import { machinesIn, ONE_TO_ONE_NAT, publicHost } from "../fixtures/layouts.ts";
import type { Machine } from "../fixtures/machine.ts";

// Covers: node/core/membership/ node/network/

/* Nodes that were admitted, but cannot reach their cluster. */

const patient = { timeout: 90_000, interval: 200 } as const;
const SAYS_WITHIN_MS = 10_000;

async function tokenOf(machine: Machine): Promise<string> {
  return (await machine.get<{ token: string }>("/v1/nodes/token")).token;
}

test("a firewall that lets only the join through", async () => {
  const { machines } = await machinesIn(ONE_TO_ONE_NAT);
  const [one, two] = [machines.at(1), machines.at(2)];
  await one.sh("orch node init --detach");
  await two.sh(`nft 'table ip wall {
    chain out { type filter hook output priority 0
      tcp dport 7400 tcp flags syn limit rate 1/day burst 1 packets accept
      tcp dport 7400 tcp flags syn drop; }
    chain in { type filter hook input priority 0; tcp dport 7400 drop; }; }'`);
  const join = `orch node join ${publicHost(one)} --detach --token ${await tokenOf(one)}`;
  const failed = await two.attempt(join);
  const servingMs = Date.parse(/^(\S+) The overlay uses/m.exec(two.log("orch"))?.[1] ?? "");
  expect(Date.now() - servingMs).toBeLessThan(SAYS_WITHIN_MS);
  expect(failed.code).toBe(69);
  for (const part of ["reaches no member", "10.0.1.5:7400: no answer", "orch node join ADDRESS"])
    expect(failed.stderr).toContain(part);
  process.stdout.write(failed.stderr);

  await two.sh("nft delete table ip wall");
  await expect.poll(() => two.log("orch"), patient).toContain("has found its manager");
}, 200_000);
