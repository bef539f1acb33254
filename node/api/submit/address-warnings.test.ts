import { expect, test } from "vitest";
import type { ServiceSpec } from "../../../state/spec.ts";
import { jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { addressWarnings } from "./address-warnings.ts";

const RANGE = "10.192.0.0/11";
const FILE = {
  kind: "config",
  external: false,
  name: "site",
  version: 0,
  isFolder: false,
} as const;
const DATA = Buffer.from("set_real_ip_from 172.18.0.0/16;").toString("base64url");
const VPN = { image: "qmcgaw/gluetun", options: { capAdd: ["NET_ADMIN"] } };

test.each<[Partial<ServiceSpec>, string | null]>([
  [{}, null],
  [{ environment: { TRUSTED_PROXIES: "172.16.0.0/12" } }, `add ${RANGE}`],
  [{ command: ["--trust=172.16.0.0/12,0.0.0.0/0"] }, `add ${RANGE}`],
  [{ files: [{ ...FILE, target: "/site", uid: 0, gid: 0, mode: 0o444 }] }, `add ${RANGE}`],
  [{ environment: { TRUSTED_PROXIES: "10.0.0.0/8 172.16.0.0/12" } }, null],
  [{ environment: { LAN: "172.20.5.0/24 999.0.0.0/99" } }, null],
  [{ environment: { A: "172.16.0.0/12" }, options: { networkMode: "host" } }, null],
  [{ ...VPN, image: "pihole/pihole" }, null],
  [{ ...VPN, image: "x", environment: { VPN_ENABLED: "true" } }, "FIREWALL_OUTBOUND_SUBNETS"],
  [VPN, `FIREWALL_OUTBOUND_SUBNETS=${RANGE}`],
  [{ ...VPN, environment: { FIREWALL_OUTBOUND_SUBNETS: RANGE } }, null],
])("a service with %j gets the hint %s", (changes, hint) => {
  const spec = jobSpec("j", serviceSpec("app", changes), serviceSpec("db"));
  const warnings = addressWarnings(spec, [{ kind: "config", name: "site", data: DATA }], RANGE);
  expect(warnings.map((each) => each.hint.includes(hint ?? ""))).toEqual(hint ? [true] : []);
});
