import { expect, test, vi } from "vitest";
import type { LocalView } from "../../contract/local.ts";
import {
  type Layout,
  LAYOUTS,
  machinesIn,
  PUBLISHED_PORTS,
  publicHost,
} from "../fixtures/layouts.ts";
import type { Machine } from "../fixtures/machine.ts";
import { server } from "../fixtures/machine-image.ts";
import type { Machines } from "../fixtures/machines.ts";

// Covers: node/network/ node/network/libp2p/ node/network/libp2p/discovery/
// Covers: node/network/libp2p/bulk/ consensus/autopilot/

/* Follows the README in each network layout, and then cuts off the first machine. */

const patient = { timeout: 60_000, interval: 200 } as const;
const [SECOND_PORT, THIRD_PORT] = PUBLISHED_PORTS;

async function form({ host, peer, flags }: Layout, machines: Machines): Promise<void> {
  const first = machines.at(1);
  await first.sh(`orch node init --detach ${flags?.(first) ?? ""}`);
  const { token } = await first.get<{ token: string }>("/v1/nodes/token");
  await Promise.all(
    machines.all.slice(1).map((joiner) => {
      const words = `${peer?.(joiner, first) ?? host(first)} --detach ${flags?.(joiner) ?? ""}`;
      return joiner.sh(`orch node join ${words} --token -`, token);
    }),
  );
}

async function voters(machine: Machine): Promise<number> {
  return (await machine.get<LocalView>("/debug/raft")).voters.length;
}

/** The tasks run on the second and the third machine, so the requests use every tunnel. */
function portsAnswer({ host }: Layout, client: Machine, asked: readonly Machine[]): Promise<void> {
  return vi.waitFor(async () => {
    for (const machine of asked) {
      expect(await client.fetch(`${host(machine)}:${SECOND_PORT}`)).toContain("shop.a on m2");
      expect(await client.fetch(`${host(machine)}:${THIRD_PORT}`)).toContain("shop.b on m3");
    }
  }, patient);
}

async function writes(machine: Machine): Promise<void> {
  const services = { idle: server(null, { deploy: { replicas: 0 } }) };
  await vi.waitFor(() => machine.put(`after-${machine.name}`, { services }), patient);
}

async function usesPrivateNetwork(from: Machine, to: Machine, privateHost: string): Promise<void> {
  for (const list of ["ss -Htn state established", "wg show all endpoints"]) {
    await vi.waitFor(async () => {
      const peers = await from.sh(`${list} | awk '{print $NF}' | tr -d ]`);
      expect(peers).toContain(`${privateHost}:`);
      expect(peers).not.toContain(`${publicHost(to)}:`);
    }, patient);
  }
}

test.for(LAYOUTS)("$name", { timeout: 300_000 }, async (layout) => {
  const { machines, cabling } = await machinesIn(layout);
  const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];
  await form(layout, machines);
  await expect.poll(() => Promise.all(machines.all.map(voters)), patient).toEqual([3, 3, 3]);
  await one.run("shop", {
    services: {
      a: server(two, { ports: [`${SECOND_PORT}:80`] }),
      b: server(three, { ports: [`${THIRD_PORT}:80`] }),
    },
  });
  await portsAnswer(layout, machines.client, machines.all);
  if (layout.privateHost !== undefined) {
    await usesPrivateNetwork(one, two, layout.privateHost(two));
    await usesPrivateNetwork(two, one, layout.privateHost(one));
  }
  const votersBefore = await voters(two);

  cabling.cut(one);
  const cutMs = performance.now();
  const seconds = (): string => `${((performance.now() - cutMs) / 1_000).toFixed(1)} s`;
  const [write, port] = await Promise.all([
    Promise.all([writes(two), writes(three)]).then(seconds),
    portsAnswer(layout, machines.client, [two, three]).then(seconds),
  ]);
  process.stdout.write(
    `| ${layout.name} | ${votersBefore} voters | write after ${write} | port after ${port} |\n`,
  );
});
