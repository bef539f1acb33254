import { expect, test } from "vitest";
import { barrierIn } from "./firewall.ts";

const TCP = { protocol: "tcp", port: 7400 } as const;

/** The parts of ufw's rules that decide about a new connection. `own`: the rules of its user. */
function ufw(own: string): string {
  return `-P INPUT DROP
-A INPUT -d 10.193.0.1/32 -i orchw-0a0a0a0a -m comment --comment "my -j DROP" -j ACCEPT
-A INPUT -j ufw-before-input
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-input -m conntrack --ctstate INVALID -j DROP
-A ufw-before-input -j ufw-not-local
-A ufw-before-input -m limit --limit 3/min -j LOG --log-prefix "[UFW] "
-A ufw-before-input -j ufw-user-input
-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN
-A ufw-not-local -m addrtype --dst-type MULTICAST -j RETURN
-A ufw-not-local -j DROP
-A ufw-user-input ${own}`;
}

test.for([
  ["-p tcp -m tcp --dport 22 -j ACCEPT", true, "ufw allow 7400/tcp"],
  ["-p udp -m udp --dport 7400 -j ACCEPT", true, "ufw allow 7400/tcp"],
  ["! -i eth+ -j ACCEPT", true, "ufw allow 7400/tcp"],
  ["-s 10.0.0.0/8 -j ACCEPT", false, "ufw allow 7400/tcp"],
  [
    "-p tcp -j REJECT",
    true,
    "ufw allow 7400/tcp && ufw delete allow 7400/tcp && ufw prepend allow 7400/tcp",
  ],
  ["-p tcp -m multiport --dports 22,7000:8000 -j ACCEPT", undefined, undefined],
] as const)("ufw with the rule %s", ([rule, isSure, fix]) => {
  const barrier = barrierIn({ table: null, text: ufw(rule) }, TCP, ["eth0"]);
  expect([barrier?.isSure, barrier?.fix]).toEqual([isSure, fix]);
});

test("a port that is open on one of two interfaces may be meant so", () => {
  const listing = { table: null, text: ufw("-i eth1 -j ACCEPT") };
  expect(barrierIn(listing, TCP, ["eth0", "eth1"])?.isSure).toBe(false);
});

function match(left: object, right: unknown): object {
  return { match: { op: "==", left, right } };
}

function nft(name: string, rules: readonly (readonly [string, ...object[]])[]) {
  const nftables = [
    { chain: { name: "input", hook: "input", policy: "accept" } },
    { set: { name: "open", elem: [22, { range: [7000, 7500] }] } },
    ...rules.map(([chain, ...expr]) => ({ rule: { chain, expr } })),
    { rule: { chain: "input", expr: [{ reject: { type: "icmpx" } }] } },
  ];
  return { table: { family: "inet", name }, text: JSON.stringify({ nftables }) };
}

const ACCEPT = { accept: null };
const DPORT = { payload: { protocol: "tcp", field: "dport" } };

test("firewalld is told to open the port in the zone of the interface", () => {
  const listing = nft("firewalld", [
    ["input", match({ ct: { key: "status" } }, "dnat"), ACCEPT],
    ["input", match({ meta: { key: "iifname" } }, "docker0"), ACCEPT],
    [
      "input",
      match({ meta: { key: "iifname" } }, "eth*"),
      { jump: { target: "filter_IN_work_allow" } },
    ],
    ["filter_IN_work_allow", match(DPORT, 22), ACCEPT],
  ]);
  const add = "firewall-cmd --zone=work --add-port=7400/tcp";
  expect(barrierIn(listing, TCP, ["eth0"])).toMatchObject({
    isSure: true,
    fix: `${add} && ${add} --permanent`,
  });
});

test("nftables: named sets and maps of verdicts are followed", () => {
  const vmap = {
    key: { ct: { key: "state" } },
    data: {
      set: [
        ["established", ACCEPT],
        ["invalid", { drop: null }],
      ],
    },
  };
  const listing = nft("host", [
    ["input", { vmap }],
    ["input", match(DPORT, "@open"), ACCEPT],
  ]);
  expect(barrierIn(listing, TCP, ["eth0"])).toBeNull();
  expect(barrierIn(listing, { ...TCP, protocol: "udp" }, ["eth0"])).toMatchObject({
    isSure: true,
    fix: "nft insert rule inet host input udp dport 7400 accept",
  });
});

const VRRP = { protocol: "vrrp", port: 0 } as const;

test.for([
  ["-p tcp -m multiport --dports 1:65535 -j ACCEPT", "ufw allow to 224.0.0.254"],
  ["-d 224.0.0.254/32 -j ACCEPT", null],
  ["-s 10.0.0.0/8 -j ACCEPT", null],
  ["-p vrrp -j ACCEPT", null],
  ["-p 112 -j ACCEPT", null],
  ["-m addrtype --dst-type MULTICAST -j ACCEPT", null],
] as const)("VRRP and ufw with the rule %s", ([rule, fix]) => {
  const barrier = barrierIn({ table: null, text: ufw(rule) }, VRRP, ["eth0"]);
  expect(barrier?.isSure ? barrier.fix : null).toBe(fix);
});

test.for([
  ["host", match(DPORT, 22), "nft insert rule inet host input meta l4proto 112 accept"],
  ["firewalld", match(DPORT, 22), "firewall-cmd --add-protocol=vrrp"],
  ["host", match({ meta: { key: "l4proto" } }, "vrrp"), undefined],
  ["host", match({ payload: { protocol: "ip", field: "protocol" } }, { set: [2, 112] }), undefined],
  ["host", match({ meta: { key: "pkttype" } }, "multicast"), undefined],
] as const)("VRRP and the table %s that accepts %j", ([name, accepted, fix]) => {
  const barrier = barrierIn(nft(name, [["input", accepted, ACCEPT]]), VRRP, ["eth0"]);
  expect(barrier?.fix.split(" && ")[0]).toBe(fix);
});
