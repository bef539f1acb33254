import { expect, test } from "vitest";
import { iptablesCopy } from "./rule-copies.ts";

const NEW = "-p tcp -m tcp --dport 2222 -m conntrack --ctstate NEW";
const LIST = "--name DEFAULT --mask 255.255.255.255 --rsource";
const UFW_LIMIT = `-P INPUT DROP
-N ufw-user-input
-A INPUT -j ufw-user-input
-A ufw-user-input ${NEW} -m recent --set ${LIST}
-A ufw-user-input ${NEW} -m recent --update --seconds 30 --hitcount 6 ${LIST} -j REJECT --reject-with icmp-port-unreachable
-A ufw-user-input -m comment --comment "no -j DROP"
-A ufw-user-input -p tcp -m tcp --dport 2222 -m comment --comment "a -j b" -j ACCEPT
`;

test("the copy has the rules without a target, which count for a rate limit", () => {
  const lines = iptablesCopy("t", UFW_LIMIT, [{ host: 2222, protocol: "tcp" }], "");
  expect(lines.flatMap((line) => /^-A orch-t-\w+-1 (.*)/.exec(line)?.[1] ?? [])).toEqual([
    `${NEW} -m recent --set ${LIST}`,
    `${NEW} -m recent --update --seconds 30 --hitcount 6 ${LIST} -j DROP`,
    '-m comment --comment "no -j DROP"',
    '-p tcp -m tcp --dport 2222 -m comment --comment "a -j b" -j ACCEPT',
  ]);
});
