import { expect, test } from "vitest";
import { withoutZone } from "./firewalld.ts";

const [TUNNEL, INGRESS] = ["orchw-0123abcd", "orchx-0123abcd"];

test.for([
  [null, []],
  ['iifname "orchb-0123abcd" jump filter_IN_docker', [TUNNEL, INGRESS]],
  ['iifname "orchw-ffffffff" jump filter_IN_trusted', [TUNNEL, INGRESS]],
  [`iifname "${TUNNEL}" jump filter_IN_internal`, [INGRESS]],
  ['iifname "orch*" jump filter_IN_trusted', []],
  ["-A INPUT_ZONES -i orchx-+ -g IN_trusted", [TUNNEL]],
] as const)("with the rules %s, these interfaces lack a zone: %j", ([rules, devices]) => {
  expect(withoutZone(rules, "0123abcd")).toEqual(devices);
});
