import { expect, test } from "vitest";
import { engineSettings } from "./engine-settings.ts";

const DNS = { servers: ["192.0.2.1", "192.0.2.2"], search: ["corp.test"], options: ["ndots:2"] };

test.for([
  ["-D --dns 192.0.2.1 -H fd:// --dns=192.0.2.2 --dns-search corp.test --dns-opt=ndots:2", {}],
  ["--dns 192.0.2.1,192.0.2.2 --dns-search corp.test --dns-opt=ndots:2", {}],
  ["--debug", { dns: DNS.servers, "dns-search": DNS.search, "dns-opts": DNS.options, mtu: 1400 }],
  ["--dns-opt ndots:2 --ip 0.0.0.0", { dns: DNS.servers, "dns-search": DNS.search, ip: null }],
] as const)("the DNS settings are found in %s and the file", ([flags, file]) => {
  const settings = engineSettings(`dockerd ${flags}`.split(" "), JSON.stringify(file));
  expect(settings).toEqual({
    dns: DNS,
    publishing: { bindings: {}, usesIptables: true },
    warnings: [],
  });
});

test("an empty file has no settings, and a broken one is an error", () => {
  expect(engineSettings([], "\n").dns).toEqual({ servers: [], search: [], options: [] });
  expect(() => engineSettings([], '{"dns": "192.0.2.1"}')).toThrow(/dns/);
});

const BINDING = "com.docker.network.bridge.host_binding_ipv4";
test.for([
  ["--ip=127.0.0.1", { ip: "127.0.0.1" }, { bindings: { defaultBridge: "127.0.0.1" } }],
  [
    `--default-network-opt=bridge=${BINDING}=10.0.0.1`,
    { "default-network-opts": { bridge: { [BINDING]: "10.0.0.1" } } },
    { bindings: { networks: "10.0.0.1" } },
  ],
  ["--iptables=false", { iptables: false }, { usesIptables: false }],
] as const)("%s is followed, also in the file", ([flag, file, publishing]) => {
  for (const settings of [engineSettings([flag], ""), engineSettings([], JSON.stringify(file))])
    expect(settings).toMatchObject({ publishing, warnings: [] });
});

test.for([
  [
    "--default-network-opt=bridge=com.docker.network.enable_ipv6=true",
    { "default-network-opts": { bridge: { "com.docker.network.enable_ipv6": "true" } } },
    /enable_ipv6/,
  ],
  [
    "--default-address-pool=base=172.30.0.0/16,size=24",
    { "default-address-pools": [{ base: "172.30.0.0/16", size: 24 }] },
    /default-address-pools/,
  ],
] as const)("%s gets a warning, also in the file", ([flag, file, words]) => {
  for (const { warnings } of [engineSettings([flag], ""), engineSettings([], JSON.stringify(file))])
    expect(warnings).toEqual([expect.stringMatching(words)]);
});
