import { expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { machinesIn, ONE_TO_ONE_NAT, publicHost, TWO_PROVIDERS } from "../fixtures/layouts.ts";
import type { Machine } from "../fixtures/machine.ts";
import { server } from "../fixtures/machine-image.ts";
import { within } from "../fixtures/switch.ts";

// Covers: node/network/ node/network/libp2p/ node/network/libp2p/discovery/
// Covers: node/network/libp2p/bulk/ node/core/membership/ node/machine/

/* What happens to the addresses that nodes have learned when machines and networks change. */

const patient = { timeout: 60_000, interval: 200 } as const;
const long = { timeout: 400_000 } as const;

async function join(joiner: Machine, member: Machine, host: string): Promise<void> {
  const { token } = await member.get<{ token: string }>("/v1/nodes/token");
  await joiner.startNode(`join ${host} --token ${token}`);
}

async function threeVoters(machines: readonly Machine[]): Promise<void> {
  for (const machine of machines) {
    const voters = async (): Promise<unknown> =>
      (await machine.get<LocalView>("/debug/raft")).voters;
    await expect.poll(voters, patient).toHaveLength(3);
  }
}

/** The IPv4 addresses in a node's record. */
async function recorded(asked: Machine, { name }: Machine): Promise<readonly string[]> {
  const { addresses } = await asked.get<NodeView>(`/v1/nodes/${name}`);
  return addresses.flatMap((address) => /^\/ip4\/([\d.]+)/.exec(address)?.[1] ?? []);
}

/** Waits until a stream and a tunnel session lead from one machine to `host`. */
async function reaches(from: Machine, host: string): Promise<void> {
  const lists = [
    "ss -Htn state established",
    `wg show all dump | awk 'NF == 9 && $6 > 0 { print $4 }'`,
  ];
  for (const list of lists) await expect.poll(() => from.sh(list), patient).toContain(`${host}:`);
}

test("learned addresses outlast restarts, and follow a new public address", long, async () => {
  const { machines, cabling } = await machinesIn(ONE_TO_ONE_NAT);
  const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];
  await one.startNode("init");
  await Promise.all([two, three].map((joiner) => join(joiner, one, publicHost(one))));
  await threeVoters(machines.all);
  await reaches(two, publicHost(three));
  // Only a later write puts on all disks that the change of the voters is committed.
  await one.put("idle", { services: { idle: server(null, { deploy: { replicas: 0 } }) } });

  await Promise.all(machines.all.map((machine) => machine.end("node", "KILL")));
  await Promise.all([two, three].map((machine) => machine.startNode("start")));
  await one.startNode("start");
  for (const machine of machines.all)
    expect(await recorded(two, machine)).toEqual([`10.0.${machine.number}.5`, publicHost(machine)]);

  const router = present(cabling.routers[2], "each machine has a router").namespace;
  const moved = "203.0.113.99";
  within(
    router,
    "sh",
    "-ec",
    `ip address del ${publicHost(three)}/24 dev outside
    ip address add ${moved}/24 dev outside
    nft flush chain ip provider inbound
    nft flush chain ip provider outbound
    nft add rule ip provider inbound ip daddr ${moved} dnat to 10.0.3.5
    nft add rule ip provider outbound ip saddr 10.0.3.5 snat to ${moved}
    conntrack -F`,
  );
  for (const machine of [one, two]) await reaches(machine, moved);
  await expect
    .poll(() => recorded(two, three), { ...patient, timeout: 120_000 })
    .toEqual(["10.0.3.5", moved]);
  // By now the others would have dropped their addresses too, if nobody had confirmed them.
  for (const machine of [one, two]) {
    expect(await recorded(two, machine)).toContain(publicHost(machine));
    expect(machine.log("node")).not.toContain("No node reaches this one");
  }
});

test("a machine joins from outside through a member that does not manage", long, async () => {
  const { machines } = await machinesIn(TWO_PROVIDERS);
  const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];
  await one.startNode("init");
  await join(two, one, "10.0.0.11");
  // Nobody knows the manager's public address, and its private one leads the newcomer to itself.
  await join(three, two, publicHost(two));
  await threeVoters(machines.all);
  for (const machine of [one, two]) await reaches(three, publicHost(machine));
  await expect.poll(() => recorded(three, one), patient).toEqual(["10.0.0.11", publicHost(one)]);
});

test("two machines leave their private network while it fails, and return", long, async () => {
  const { machines } = await machinesIn(TWO_PROVIDERS);
  const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];
  await one.startNode("init");
  await Promise.all([two, three].map((joiner) => join(joiner, one, publicHost(one))));
  await threeVoters(machines.all);
  await reaches(one, "10.0.0.12");
  await two.sh(`nft 'table ip broken { chain early { type filter hook prerouting priority raw
    ip saddr 10.0.0.11 drop; }; }'`);
  await reaches(one, publicHost(two));
  await two.sh("nft delete table ip broken");
  await reaches(one, "10.0.0.12");
  await vi.waitFor(async () => {
    expect(await one.sh("ss -Htn state established")).not.toContain(`${publicHost(two)}:`);
  }, patient);
});

test("a node says that members reach it elsewhere than it advertises", long, async () => {
  const { machines } = await machinesIn(ONE_TO_ONE_NAT);
  const [one, two] = [machines.at(1), machines.at(2)];
  await one.startNode("init --advertise 203.0.113.99");
  const { token } = await one.get<{ token: string }>("/v1/nodes/token");
  await two.startNode(`join ${publicHost(one)} --token ${token} --advertise ${publicHost(two)}`);
  await expect
    .poll(() => one.log("node"), patient)
    .toContain(`\`orch node start --advertise ${publicHost(one)}:7400\``);
  await reaches(one, publicHost(two));
  expect(two.log("node")).not.toContain("--advertise names");
});
