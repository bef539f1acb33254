import { expect, test } from "vitest";
import { barriersOf } from "./barriers.ts";

const UFW = `-P INPUT DROP
-N ufw-user-input
-A INPUT -s 203.0.113.9/32 -j REJECT --reject-with icmp-port-unreachable
-A INPUT -j ufw-user-input
-A ufw-user-input -p udp -j ACCEPT
-A ufw-user-input -p tcp -m multiport --dports 80,8000:8010 -j ACCEPT
-A ufw-user-input -s 10.0.0.0/8 -p tcp -m tcp --dport 5432 -j ACCEPT
-A ufw-user-input -i eth1 -p tcp -m tcp --dport 5433 -j ACCEPT
-A ufw-user-input -i eth0 -p tcp -m tcp --dport 65535 -j ACCEPT`;

test("a ban of one source closes nothing, and a rule for one source or interface limits", async () => {
  const barriers = await barriersOf([{ table: null, text: UFW }], ["eth0", "eth1"]);
  expect(barriers.map(({ first, last, access }) => `${first}-${last} ${access}`)).toEqual([
    "1-79 closed",
    "81-5431 closed",
    "5432-5433 limited",
    "5434-7999 closed",
    "8011-65534 closed",
  ]);
  expect(new Set(barriers.map(({ fix }) => fix))).toEqual(new Set(["ufw allow PORT/tcp"]));
});
