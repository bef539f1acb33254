import { expect, test } from "vitest";
import type { OpenPortView } from "../../contract/overlay.ts";
import { portWarnings } from "./port-warnings.ts";

function port(node: string, access: OpenPortView["access"]): OpenPortView {
  const firewall = { firewall: "ufw", command: "ufw allow 80/tcp" };
  return { node, ports: "80/tcp", owner: "shop.web", access, ...firewall };
}

test.each([
  ["open", "closed", /of b closes port 80\/tcp of shop.web\. .*`ufw allow 80\/tcp`/],
  ["passes", "limited", /of b closes port 80\/tcp of shop.web to strangers/],
  ["limited", "limited", /^$/],
  ["open", "unknown", /^$/],
] as const)("a port that is %s on one node and %s on another", (first, second, expected) => {
  expect(portWarnings([port("a", first), port("b", second)], []).join()).toMatch(expected);
});

test("a port that a program of the node has is named", () => {
  const conflicts = [{ port: "22/tcp", program: "sshd", job: "git" }];
  const on = { status: "on", subnet: "10.192.1.0/24", port: 7400, unreachable: [] } as const;
  expect(portWarnings([], [{ name: "b", overlay: { ...on, conflicts } }])).toEqual([
    expect.stringContaining("b does not answer port 22/tcp of git, because sshd listens on it"),
  ]);
});

test("a taken port of the ingress is named, but no closed port of another program", () => {
  const program = { ...port("b", "closed"), owner: "program: python3.11" };
  expect(portWarnings([{ ...port("b", "taken"), owner: "ingress" }, program], [])).toEqual([
    expect.stringContaining("The ingress does not answer port 80/tcp on b"),
  ]);
});
