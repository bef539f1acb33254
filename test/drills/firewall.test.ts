import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { IDLE_GRACE_MS } from "../../node/features/overlay/firewall/lost-machines.ts";
import { nodeId } from "../../state/ids.ts";
import { firewallFactsSchema } from "../../state/schemas/overlay/overlay.ts";
import { cable, FirewallLab, macOf, NAMES } from "../fixtures/firewall-lab.ts";
import { hostFirewalls } from "../fixtures/host-firewalls.ts";
import { service, task } from "../fixtures/named-rows.ts";

// Covers: node/features/overlay/firewall/

const [WEB, DB, STRANGER, API] = ["10.65.0.3", "10.65.0.4", "10.65.0.5", "10.65.2.3"];
const [TO_DB, TO_API] = ["10.64.0.1", "10.64.0.2"];
const ports = (["tcp", "udp"] as const).map((protocol) => ({ host: 81, container: 80, protocol }));
const node = nodeId("n0");
const TASKS = [
  task("shop.web", WEB, { node }),
  task("shop.db", DB, { node, isInternal: true }),
  task("other.web", STRANGER, { node }),
  task("shop.api", API, { node: nodeId("n1"), ports }),
];
const ROWS = [service("shop.db", TO_DB), service("shop.api", TO_API, { ports }), ...TASKS];
const lab = new FirewallLab();

beforeAll(() => lab.build(TASKS), 120_000);
beforeEach(() => lab.start(ROWS));
afterAll(() => lab.remove());

async function answers(from: string, to: string, caller: string = from): Promise<void> {
  await expect.poll(() => lab.call(from, to), { message: `${from} to ${to}` }).toBe(caller);
}

/** Counts the packets that arrive at a place from now on, even those that it cannot answer. */
async function counter(place: string, match: string): Promise<() => Promise<number>> {
  const chain = `chain c { type filter hook prerouting priority 0; ${match} counter; }`;
  await lab.sh(place, `nft 'flush ruleset; table inet count { ${chain}; }'`);
  return async () => Number(/packets (\d+)/.exec(await lab.sh(place, "nft list ruleset"))?.[1]);
}

/** Sends a UDP packet to port 9 of the database in a handmade frame. `tags` is hexadecimal. */
async function sendFrame(
  from: string,
  source: string,
  tags: string,
  macs: string = macOf(DB) + macOf(from),
): Promise<void> {
  const addresses = macOf(source).slice(6) + macOf(DB).slice(6);
  const header = bytes(`4500001c0000000040110000${addresses}`);
  let sum = 0;
  for (let at = 0; at < header.length; at += 2) sum += header.readUInt16BE(at);
  header.writeUInt16BE(0xffff - (sum % 0xffff), 10);
  const ethernet = bytes(`${macs}${tags}0800`);
  const frame = Buffer.concat([ethernet, header, bytes("0009000900080000")]);
  await lab.sh(from, `echo ${frame.toString("base64")} | base64 -d | socat -u - INTERFACE:eth0`);
}

function bytes(hex: string): Buffer {
  return Buffer.from(hex.replaceAll(":", ""), "hex");
}

async function policy(): Promise<string | undefined> {
  return /-P FORWARD (\w+)/.exec(await lab.sh("n0", "iptables -w -S FORWARD"))?.[1];
}

/** Cuts `n1` off, and returns the function that ends this. */
async function cut(): Promise<() => Promise<unknown>> {
  const chain = "chain c { type filter hook prerouting priority -400; policy drop; }";
  const out = "chain d { type filter hook postrouting priority 400; policy drop; }";
  await lab.sh("n1", `nft 'table inet cut { ${chain}; ${out}; }'`);
  const heal = (): Promise<string> => lab.sh("n1", "nft delete table inet cut || true");
  onTestFinished(async () => {
    await heal();
  });
  return heal;
}

describe("paths", () => {
  test.for(["TCP", "UDP"])("%s arrives with the right source", async (kind) => {
    await Promise.all([
      ...[DB, TO_DB, API, TO_API].map((to) => answers(WEB, `${kind}:${to}:80`)),
      answers(DB, `${kind}:${TO_DB}:80`, "10.65.0.1"),
      answers(DB, `${kind}:10.65.0.2:53`),
      answers(WEB, `${kind}:192.168.0.2:80`, "192.168.0.1"),
      answers(STRANGER, `${kind}:192.168.0.1:81`),
      ...[TO_DB, TO_API].map((to) => answers("n0", `${kind}:${to}:80`, "10.65.0.2")),
      ...[0, 1].map((n) => answers("lan", `${kind}:192.168.${n}.1:81`, `192.168.${n}.2`)),
      ...[0, 1].map((n) => answers(`n${n}`, `${kind}:192.168.${n}.1:81`, `192.168.${n}.1`)),
    ]);
    expect(await lab.order("n0", "repair")).toBeNull();
  });

  test.for(["TCP", "UDP"])("a relayed %s client needs no default route", async (kind) => {
    onTestFinished(async () => {
      await lab.sh("n1", "ip route add default via 192.168.1.2");
    });
    await lab.sh("n1", "ip route del default");
    const relay = "240.65.0.2";
    await expect.poll(() => lab.call("n0", `${kind}:${API}:80,bind=${relay}`)).toBe(relay);
  });

  // wg-quick sets the first, and systemd sets the second on each new interface.
  test.for(["all.src_valid_mark", `${NAMES.ingress}.rp_filter`])(
    "a published port works with %s",
    async (name) => {
      for (const each of ["n0", "n1"]) {
        onTestFinished(async () => {
          await lab.sh(each, `sysctl -w net.ipv4.conf.${name}=0`);
        });
        await lab.sh(each, `sysctl -w net.ipv4.conf.${name}=1`);
        expect(await lab.order(each, "repair")).toBeNull();
      }
      await answers("lan", "TCP:192.168.0.1:81", "192.168.0.2");
    },
  );
});

describe("isolation", () => {
  test("no packet gets into another network, or out of an internal one", async () => {
    const counts = await Promise.all([DB, API, "lan"].map((at) => counter(at, "udp dport 9")));
    await lab.sh(STRANGER, "ip address add fe80::5/64 dev eth0 nodad");
    const everybody = ["10.65.1.255", "255.255.255.255", "224.0.0.1", "[ff02::1]"];
    await Promise.all([
      ...[DB, TO_DB, API, TO_API, ...everybody].map((to) =>
        lab.sh(STRANGER, `echo | socat -u - 'UDP-DATAGRAM:${to}:9,broadcast,if=eth0'`),
      ),
      lab.call("lan", `UDP:${DB}:9`),
      lab.call(DB, "UDP:192.168.0.2:9"),
    ]);
    expect(await Promise.all(counts.map((count) => count()))).toEqual([0, 0, 0]);
  });

  test("another node cannot use the tunnel to bypass a machine's own firewall", async () => {
    await answers(WEB, "TCP:10.65.0.2:7353");
    expect(await lab.call("n1", "TCP:10.65.0.2:7353")).not.toBe("10.65.2.2");
  });

  test.for([
    ["a forged source", WEB, ""],
    ["the tag of VLAN 0", STRANGER, "81000000"],
    ["the outer tag of VLAN 0", STRANGER, "88a80000"],
    ["a tag and a forged source", WEB, "81000000"],
    ["two tags", STRANGER, "8100000081000000"],
  ] as const)("a frame with %s is dropped", async ([, source, tags]) => {
    const count = await counter(DB, "udp dport 9");
    await sendFrame(STRANGER, source, tags);
    // For a moment after its start, the node does not know the link of a container.
    await lab.sh("n0", `nft delete element bridge ${NAMES.table} links '{ veth2 }'`);
    await sendFrame(STRANGER, source, tags);
    await sendFrame(WEB, WEB, "");
    await expect.poll(count).toBeGreaterThan(0);
    expect(await count()).toBe(1);
  });

  // The bridge sends the frames for a MAC address to the link where it has last seen it.
  test.for([
    ["a known link, to a neighbour", true, macOf(WEB)],
    ["a known link, to the bridge itself", true, "01:80:c2:00:00:0e"],
    ["an unknown link, to a neighbour", false, macOf(WEB)],
    ["an unknown link, to the bridge itself", false, "01:80:c2:00:00:0e"],
  ] as const)("a frame from %s cannot take a MAC address", async ([, isKnown, to]) => {
    const count = await counter(DB, "udp dport 9");
    if (!isKnown) await lab.sh("n0", `nft delete element bridge ${NAMES.table} links '{ veth2 }'`);
    await sendFrame(STRANGER, "10.65.0.99", "", to + macOf(DB));
    expect(await lab.sh("n0", "bridge fdb show dev veth2")).not.toContain(macOf(DB));
    await sendFrame(WEB, WEB, "");
    await expect.poll(count).toBe(1);
  });

  test.for([
    [0, "DROP"],
    [1, "ACCEPT"],
  ])("a machine with ip_forward=%s routes for others as before", async ([was, wanted]) => {
    onTestFinished(async () => {
      await lab.sh("n0", "iptables -w -P FORWARD DROP");
    });
    await lab.sh("n0", `iptables -w -P FORWARD ACCEPT; sysctl -w net.ipv4.ip_forward=${was}`);
    await lab.start(ROWS);
    expect(await lab.sh("n0", "iptables -w -S")).toContain(`-P FORWARD ${wanted}`);
  });
});

describe("a worker", () => {
  const WORKER = { workerTopics: [] };

  test.for(["TCP", "UDP"])("is reached over %s, and reaches its own networks", async (kind) => {
    const web = task("shop.web", WEB, {
      node,
      ports: ports.map((port) => ({ ...port, host: 82 })),
    });
    const published = service("shop.web", "10.64.0.3", { ports: web.ports });
    await lab.start([...ROWS.filter((row) => row !== TASKS[0]), published, web], WORKER);
    await Promise.all([
      ...[DB, TO_DB].map((to) => answers(API, `${kind}:${to}:80`)),
      answers(WEB, `${kind}:${API}:80`),
      answers(STRANGER, `${kind}:192.168.0.1:81`),
      answers("lan", `${kind}:192.168.0.1:81`, "192.168.0.2"),
      answers("lan", `${kind}:192.168.1.1:82`, "192.168.1.2"),
    ]);
    expect(await lab.order("n0", "repair")).toBeNull();
  });

  const detour = `encap ip id 1 src 10.65.2.2 dst 10.65.0.2 dev ${NAMES.ingress}`;
  const direct = `via 10.65.0.2 dev ${NAMES.tunnel} onlink`;
  test.for([
    ["another network", STRANGER, "10.65.2.2", direct],
    ["another network by a detour", STRANGER, "192.168.1.1", detour],
    ["its own network with a foreign source", DB, "10.65.0.9", detour],
  ] as const)("does not reach %s, as a full member would", async ([, to, source, way]) => {
    const undo = `ip route del ${to}; ip route del ${WEB}; ip address del 10.65.0.9/32 dev lo`;
    onTestFinished(async () => {
      await lab.sh("n1", undo);
    });
    await lab.sh(
      "n1",
      `ip address add 10.65.0.9/32 dev lo; ip route add ${to} ${way}; ip route add ${WEB} ${way}`,
    );
    const arrivals = async (other: object): Promise<number> => {
      await lab.start(ROWS, other);
      const [count, later] = [await counter(to, "udp dport 9"), await counter(WEB, "udp dport 9")];
      await lab.sh(
        "n1",
        `echo | socat -u - UDP:${to}:9,bind=${source}; echo | socat -u - UDP:${WEB}:9,bind=10.65.2.2`,
      );
      await expect.poll(later).toBe(1);
      return count();
    };
    expect([await arrivals(WORKER), await arrivals({})]).toEqual([0, 1]);
  });
});

describe("the machine's other rules", () => {
  test("forwarding is closed again after a flush, but the operator may open it", async () => {
    const saved = await lab.sh("n0", "iptables-save");
    onTestFinished(async () => {
      await lab.sh("n0", `echo '${saved}' | iptables-restore`);
    });
    await lab.sh("n0", "nft flush ruleset; iptables -w -F; iptables -w -P FORWARD ACCEPT");
    expect(await lab.order("n0", "repair")).toContain("nftables");
    expect(await policy()).toBe("DROP");
    await lab.sh("n0", "iptables -w -P FORWARD ACCEPT");
    expect(await lab.order("n0", "repair")).toBeNull();
    expect(await policy()).toBe("ACCEPT");
  });

  test("an engine without rules in iptables keeps its networks", async () => {
    await lab.sh(
      "n0",
      `${cable("docker0", "inner", "n1")}
      ip address add 172.17.0.1/24 dev docker0; ip link set docker0 up
      iptables -w -P FORWARD ACCEPT; sysctl -w net.ipv4.ip_forward=0`,
    );
    onTestFinished(async () => {
      await lab.sh("n0", "ip link del docker0");
    });
    await lab.sh(
      "n1",
      `ip address add 172.17.0.2/24 dev inner; ip link set inner up
      ip route add 192.168.0.2 via 172.17.0.1`,
    );
    await lab.sh("lan", "ip route replace 172.17.0.0/24 via 192.168.0.1");
    expect(await lab.order("n0", "repair")).toContain("forwarding");
    expect(await policy()).toBe("DROP");
    await answers("n1", "TCP:192.168.0.2:80", "172.17.0.2");
    const count = await counter("lan", "udp sport 80");
    await lab.call("lan", "UDP:172.17.0.2:80");
    expect(await count()).toBe(0);
  });

  test("DOCKER-USER applies to published ports even if the engine skips it", async () => {
    await lab.sh("n0", "iptables -w -N DOCKER-USER");
    expect(await lab.order("n0", "repair")).toBeNull();
    await answers("lan", "TCP:192.168.0.1:81", "192.168.0.2");
    await lab.sh("n0", "iptables -w -A DOCKER-USER -s 192.168.0.2 -j DROP");
    onTestFinished(async () => {
      await lab.sh("n0", "iptables -w -F DOCKER-USER");
    });
    expect(await lab.call("lan", "TCP:192.168.0.1:81")).toBe("");
  });
});

test("segments fit a small MTU of the machine, whoever opens the connection", async () => {
  await lab.sh("n0", "ip link set outside mtu 1300");
  onTestFinished(async () => {
    await lab.sh("n0", "ip link set outside mtu 1500");
  });
  const here = task("shop.api", WEB, { node, ports });
  await lab.start([service("shop.api", TO_API, { ports }), here]);
  for (const [from, to, caller] of [
    [WEB, "TCP:192.168.0.2:80", "192.168.0.1"],
    ["lan", "TCP:192.168.0.1:81", "192.168.0.2"],
  ] as const) {
    const fitted = "tcp option maxseg size 1260";
    const counts = await Promise.all([WEB, "lan"].map((place) => counter(place, fitted)));
    await answers(from, to, caller);
    expect(await Promise.all(counts.map((count) => count()))).not.toContain(0);
  }
});

describe("a lost machine", () => {
  const CALLS = [
    [WEB, `${TO_API}:80`],
    [WEB, `${API}:80`],
    [STRANGER, "192.168.0.1:81"],
    ["lan", "192.168.0.1:81"],
    ["n0", `${TO_API}:80`],
    [API, `${DB}:80`],
  ] as const;
  const PLACES = [WEB, STRANGER, "lan", "n0", DB];
  const ESTABLISHED = "ss -Htn state established";

  /** The open connections whose other end is on `n1`. */
  async function open(): Promise<number> {
    const lists = await Promise.all(PLACES.map((place) => lab.sh(place, ESTABLISHED)));
    return lists.join("").split("\n").length - 1;
  }

  /** Opens connections that send nothing. Their servers wait for a line. */
  async function connectAll(): Promise<void> {
    for (const [place, to] of CALLS) {
      const client = lab.spawn(place, "socat", "-u", `TCP:${to}`, "/dev/null");
      onTestFinished(() => void client.kill());
    }
    await expect.poll(open).toBe(CALLS.length);
  }

  test("a caller that waits for an acknowledgement is reset at once, and idle ones later", async () => {
    await connectAll();
    const script = `while [ -z "$(nft list tables)" ]; do sleep 0.1; done; echo; sleep 30`;
    await lab.sh(WEB, "nft flush ruleset");
    lab.spawn(WEB, "sh", "-c", `(${script}) | socat -u - TCP:${TO_API}:80`);
    await expect.poll(open).toBe(CALLS.length + 1);
    await cut();
    await lab.sh(WEB, "nft add table ip send");
    // By now, the caller repeats its packet less often than every three seconds.
    const backoff = async (): Promise<number> =>
      Number(/backoff:(\d+)/.exec(await lab.sh(WEB, `${ESTABLISHED} -i`))?.[1] ?? 0);
    await expect.poll(backoff).toBeGreaterThanOrEqual(4);
    await lab.update(ROWS, true);
    await expect.poll(open, { timeout: 2_000 }).toBe(CALLS.length);
    await expect.poll(open, { timeout: IDLE_GRACE_MS + 2_000 }).toBe(0);
  });

  test("idle connections outlast a short cut, unless their other end is gone", async () => {
    await connectAll();
    const heal = await cut();
    await lab.update(ROWS, true);
    await lab.sh(API, "ss -Ktn state established dst 192.168.0.2");
    await heal();
    await lab.update(ROWS, false);
    await expect.poll(() => lab.sh("lan", ESTABLISHED), { timeout: 2_000 }).toBe("");
    expect(await open()).toBe(CALLS.length - 1);
  });

  test("a connection outlasts the draining of its task, but not its end", async () => {
    const count = await counter(API, "tcp dport 83");
    lab.spawn(API, "socat", "-u", "TCP-LISTEN:83", "/dev/null");
    const script = `while echo; do sleep 0.05; done | socat -u - TCP:${TO_API}:83,nodelay,retry=60`;
    const sender = lab.spawn(WEB, "sh", "-c", script);
    await expect.poll(count).toBeGreaterThan(5);
    const rest = ROWS.filter(({ address }) => address !== API);
    await lab.update([...rest, task("shop.api", API, { ...TASKS[3], state: "draining" })], false);
    await expect.poll(count).toBeGreaterThan((await count()) + 5);
    await lab.update(rest, false);
    await expect.poll(() => sender.exitCode, { timeout: 2_000 }).not.toBeNull();
  });
});

test.for([
  ["unknown", false],
  ["waiting", false],
  ["serving", true],
] as const)(
  "only a handshake with the service leaves a task that is %s (machine dead: %s)",
  async ([state, isDead]) => {
    await cut();
    await lab.sh("n0", "conntrack -F");
    // The ingress calls a task like this. Without its entry, the firewall would refuse the answer.
    const direct = lab.spawn("n0", "socat", "-u", `TCP:${API}:80`, "/dev/null");
    onTestFinished(() => void direct.kill());
    const answer = lab.sh(WEB, `echo | socat -t9 - TCP:${TO_API}:80,connect-timeout=20 || true`);
    const handshakes = (): Promise<string> =>
      lab.sh("n0", "conntrack -L -p tcp --state SYN_SENT --dport 80");
    await expect.poll(async () => (await handshakes()).match(/SYN_SENT/g)).toHaveLength(2);
    await lab.sh("n0", `conntrack -U --orig-dst ${API} --mark 7`);
    const rest = ROWS.filter(({ address }) => address !== API && address !== DB);
    const leaving = task("shop.api", API, { ...TASKS[3], state });
    await lab.update([...rest, leaving, task("shop.api", DB, { node })], isDead);
    expect(await answer).toContain(WEB);
    expect(await handshakes()).toContain("mark=7");
  },
);

describe("building anew", () => {
  test("lookups are not taken for a change of the rules", async () => {
    await answers(DB, "UDP:10.65.0.2:53");
    expect(await lab.order("n0", "repair")).toBeNull();
  });

  test("the tables of another version are taken over", async () => {
    const handle = (): Promise<string> => lab.sh("n0", "nft -a list ruleset | grep ^table");
    const table = `inet ${NAMES.table}`;
    const older = `flush table ${table}; delete set ${table} dead; delete chain ${table} break_off`;
    await lab.sh("n0", `nft '${older}'`);
    const before = await handle();
    await lab.start(ROWS);
    expect(await handle()).toBe(before);
    await answers(WEB, `TCP:${TO_API}:80`);
  });

  test("a busy connection survives restarts and repairs", async () => {
    const handle = (): Promise<string> => lab.sh("n0", "nft -a list ruleset | grep ^table");
    const before = await handle();
    const count = await counter(API, "tcp dport 82");
    lab.spawn(API, "socat", "-u", "TCP-LISTEN:82", "/dev/null");
    const to = `TCP:${TO_API}:82,nodelay,retry=60`;
    const sender = lab.spawn(WEB, "socat", "-u", "-b1", "/dev/zero", to);
    onTestFinished(() => void sender.kill());
    await expect.poll(count).toBeGreaterThan(100);
    for (let n = 0; n < 5; n += 1) await lab.start(ROWS);
    // Only few replacements of a table hit a packet.
    expect(await handle()).toBe(before);
    for (let n = 0; n < 5; n += 1) {
      await lab.sh("n0", `nft add chain inet ${NAMES.table} stray`);
      expect(await lab.order("n0", "repair")).toContain("nftables");
    }
    await expect.poll(count).toBeGreaterThan((await count()) + 100);
    expect(sender.exitCode).toBeNull();
  });

  test("a deleted VXLAN interface comes back", async () => {
    await lab.sh("n0", `ip link del ${NAMES.ingress}`);
    expect(await lab.order("n0", "repair")).toContain("routing rules");
    await answers("lan", "TCP:192.168.0.1:81", "192.168.0.2");
  });

  test("UDP flows that began without the rules find their task", async () => {
    onTestFinished(async () => {
      await lab.sh("n0", "iptables -w -D INPUT -p udp --dport 81 -j ACCEPT");
    });
    await lab.sh(
      "n0",
      `nft delete table inet ${NAMES.table}; iptables -w -A INPUT -p udp --dport 81 -j ACCEPT`,
    );
    const [port, address] = ["UDP:192.168.0.1:81,sp=999", `UDP:${TO_DB}:80,sp=999`];
    await Promise.all([lab.call("lan", port), lab.call(WEB, address)]);
    expect(await lab.order("n0", "repair")).toContain("nftables");
    await Promise.all([answers("lan", port, "192.168.0.2"), answers(WEB, address)]);
  });

  test("UDP flows leave a task that ended while the node was away, and others stay", async () => {
    const flow = `UDP:${TO_DB}:80,sp=998`;
    await Promise.all([answers(WEB, flow), lab.call(WEB, "UDP:192.168.0.2:81")]);
    const rest = ROWS.filter(({ address }) => address !== DB && address !== STRANGER);
    await lab.start([...rest, task("shop.db", STRANGER, { node })]);
    await answers(WEB, flow);
    expect(await lab.sh("n0", `conntrack -L -s ${WEB} -d 192.168.0.2`)).toContain("dport=81");
  });
});

function filtered(...kept: readonly string[]): typeof ROWS {
  return [
    service("shop.api", TO_API, {
      ports,
      filtering: { except: kept.map((id) => ({ host: 81, protocol: "tcp", node: nodeId(id) })) },
    }),
    task("shop.web", WEB, { node, filteredPorts: [{ host: 82, protocol: "tcp" }] }),
    ...TASKS.slice(1),
  ];
}

async function barrierAt(to: string): Promise<{ access: string; fix: string } | undefined> {
  const [kind = "", , port] = to.split(":");
  const facts = firewallFactsSchema.omit({ ownPorts: true }).parse(await lab.order("n0", "facts"));
  expect(facts.isObeyed).toBe(true);
  return facts.barriers.find(
    ({ protocol, first, last }) =>
      protocol === kind.toLowerCase() && first <= Number(port) && Number(port) <= last,
  );
}

describe("the machine's firewall", () => {
  const [PORT, OF_ENGINE] = ["TCP:192.168.0.1:81", "TCP:192.168.0.1:82"];
  const [FRIEND, OUTSIDER] = ["192.168.0.3", "192.168.0.2"];
  const AS_DOCKER = `iptables -w -t nat -A PREROUTING -p tcp --dport 82 -j DNAT --to ${WEB}:80`;
  let sh: (script: string) => Promise<string>;

  beforeAll(async () => {
    sh = await hostFirewalls(lab, "n0");
    await lab.sh("lan", `ip address add ${FRIEND}/24 dev n0`);
  }, 120_000);

  /** Lets the node read its firewall. Returns who reaches the port, and what the node reports. */
  async function reach(to: string = PORT): Promise<readonly string[]> {
    await lab.order("n0", "repair");
    const callers = await Promise.all(
      [FRIEND, OUTSIDER].map((from) => lab.call("lan", `${to},bind=${from}`)),
    );
    return [...callers.filter(Boolean), (await barrierAt(to))?.access ?? "open"];
  }

  // firewalld empties iptables when it starts and ends, but leaves the policy.
  const FIREWALLD = `firewalld --nofork --nopid >/dev/null 2>&1 & echo $! >/run/firewalld.pid
    until firewall-cmd --state; do kill -0 $!; done
    firewall-cmd --zone=trusted --add-interface=orchw-+ --add-interface=orchx-+
    iptables -w -P INPUT ACCEPT`;
  const OF_FIREWALLD = {
    stop: "pid=$(cat /run/firewalld.pid); kill $pid; while grep -q firewalld /proc/$pid/cmdline; do sleep 0.1; done",
    admit: `firewall-cmd --add-rich-rule='rule family=ipv4 source address=${FRIEND} port port=81 protocol=tcp accept'`,
  };
  test.for([
    {
      name: "ufw",
      start: "ufw --force enable",
      stop: "ufw disable",
      admit: `ufw allow from ${FRIEND} to any port 81 proto tcp`,
    },
    { name: "firewalld", start: FIREWALLD, ...OF_FIREWALLD },
  ])("published ports obey $name", { timeout: 180_000 }, async ({ start, stop, admit }) => {
    const saved = await lab.sh("n0", "iptables-save -t filter");
    onTestFinished(async () => {
      await lab.sh("n0", `echo '${saved}' | iptables-restore`);
    });
    await sh(`${start}\n${AS_DOCKER}`);
    // Rows of an earlier feature level, or of a Swarm service, do not ask for it.
    expect(await reach()).toEqual([FRIEND, OUTSIDER, "closed"]);
    await lab.start(filtered("n1"));
    for (const to of [PORT, OF_ENGINE, "UDP:192.168.0.1:81"])
      expect(await reach(to)).toEqual(["closed"]);
    await answers("lan", "TCP:192.168.1.1:81", "192.168.1.2");
    await answers(STRANGER, PORT);
    await answers("n0", PORT, "192.168.0.1");
    await lab.update(filtered("n0"), false);
    expect(await lab.call("lan", PORT)).toBe(OUTSIDER);
    await lab.update(filtered(), false);
    expect(await lab.call("lan", PORT)).toBe("");
    const fix = (await barrierAt(PORT))?.fix ?? "false";
    await sh(admit);
    expect(await reach()).toEqual([FRIEND, "limited"]);
    await sh(fix.replaceAll("PORT", "81"));
    expect(await reach()).toEqual([FRIEND, OUTSIDER, "open"]);
    await sh(`iptables -w -t mangle -F
      for table in $(nft list tables | grep -o 'orch.*_input_.*'); do nft delete table inet $table; done`);
    expect(await reach(OF_ENGINE)).toEqual(["closed"]);
    await sh(`${stop}\n${AS_DOCKER}`);
    expect(await reach(OF_ENGINE)).toEqual([FRIEND, OUTSIDER, "open"]);
    expect(await sh("iptables -w -t mangle -S; nft list tables")).not.toMatch(/-N orch|_input_/);
  });

  test("other rules count only if the engine leaves iptables alone", async () => {
    const rules = `set friends { type ipv4_addr; elements = { ${FRIEND} }; }
      chain input { type filter hook input priority 0; policy drop; iifname "orch*" accept; ip saddr @friends tcp dport 81 counter accept; }`;
    onTestFinished(async () => {
      await sh("nft delete table inet mine");
    });
    await sh(`nft 'table inet mine { ${rules}; }'`);
    await lab.start(filtered());
    expect(await reach()).toEqual([FRIEND, OUTSIDER, "open"]);
    await lab.start(filtered(), {}, true);
    expect(await reach()).toEqual(["closed"]);
    await sh("iptables -w -A INPUT -p tcp --dport 81 -m comment --comment 'not -j DROP' -j ACCEPT");
    expect(await reach()).toEqual([FRIEND, "limited"]);
  });
});
