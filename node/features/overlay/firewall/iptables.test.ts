import { expect, test } from "vitest";
import { nodeId } from "../../../../state/ids.ts";
import { kernelNames, type Site } from "../site.ts";
import { passCommands } from "./iptables.ts";

const SITE: Site = {
  node: nodeId("a"),
  tag: "0123abcd",
  folder: "/data",
  range: "10.192.0.0/11",
  subnet: "10.193.0.0/23",
  publish: null,
};
const { bridge, ingress } = kernelNames(SITE.tag);

/** The lines of `iptables -S` after these commands, for the chain FORWARD in their true order. */
function applied(lines: readonly string[], commands: readonly string[]): readonly string[] {
  const forward = lines.filter((line) => line.startsWith("-A FORWARD"));
  const others = lines.filter((line) => !forward.includes(line));
  for (const command of commands) {
    const [, verb, chain, place = "1", rule] = /^-([AI]) (\w+) (\d+ )?(.*)$/.exec(command) ?? [];
    const rules = chain === "FORWARD" ? forward : others;
    rules.splice(verb === "A" ? rules.length : Number(place) - 1, 0, `-A ${chain} ${rule}`);
  }
  return [...others, ...forward];
}

test.each([
  ["leads packets through it", ["-N DOCKER-USER", "-A FORWARD -j DOCKER-USER"], "-j DOCKER-USER"],
  ["skips it", ["-N DOCKER-USER"], "-j DOCKER-USER"],
  ["does not have it", [], "-j ACCEPT"],
])("DOCKER-USER comes before the overlay's rules, with an engine that %s", (_, before, first) => {
  const after = applied(before, passCommands(SITE, before.join("\n")).commands);
  for (const device of [bridge, ingress]) {
    const rule = after.find((line) => new RegExp(`^-A FORWARD (-o ${device} |-j )`).test(line));
    expect(rule).toContain(first);
  }
  expect(passCommands(SITE, after.join("\n"))).toEqual({ commands: [], wasMissing: false });
});
