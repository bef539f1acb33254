import { expect, test } from "vitest";
import { enabledSettings, type EnableFlags } from "./settings.ts";

const PRIVATE = "https://ca.example/directory";
const FIRST = enabledSettings(
  null,
  {
    agreeTos: true,
    acmeUrl: PRIVATE,
    email: "ops@example.com",
    label: ["zone=a", "edge=true", "zone=b"],
    httpsPort: "8443",
    loadBalancer: ["10.0.0.0/24"],
  },
  "ROOT",
);

test("the flags become settings", () => {
  expect(FIRST).toEqual({
    isEnabled: true,
    constraints: [
      { attribute: "node.labels.zone", operator: "in", value: "a,b" },
      { attribute: "node.labels.edge", operator: "==", value: "true" },
    ],
    httpPort: 80,
    httpsPort: 8443,
    loadBalancers: ["10.0.0.0/24"],
    authority: { kind: "acme", url: PRIVATE, email: "ops@example.com", root: "ROOT" },
  });
});

test.each<[EnableFlags, object]>([
  [{}, {}],
  [{ agreeTos: true }, {}],
  [{ allNodes: true }, { constraints: [] }],
  [
    { trustedProxy: ["10.1.0.0/16\n2001:db8::/32\n", "127.0.0.1, 10.1.0.0/16"] },
    { trustedProxies: ["10.1.0.0/16", "2001:db8::/32", "127.0.0.1"] },
  ],
  [{ loadBalancer: ["none"] }, { loadBalancers: [] }],
  [{ email: "" }, { authority: { ...FIRST.authority, email: null } }],
  [{ internalCa: true }, { authority: { kind: "internal" } }],
  [{ ownCerts: true }, { authority: { kind: "none" } }],
  [
    { agreeTos: true, acmeUrl: "https://other.example" },
    { authority: { ...FIRST.authority, url: "https://other.example", root: null } },
  ],
])("a later run with %j keeps all other settings", (flags, changes) => {
  const disabled = { ...FIRST, isEnabled: false };
  expect(enabledSettings(disabled, flags, null)).toEqual({ ...FIRST, ...changes });
});

test("the DNS provider stays until it is ended, also with another authority", () => {
  const flags = { dns: "ovh", dnsSecret: "dns", dnsResolver: ["::1", "10.0.0.2", "10.0.0.3:54"] };
  const first = enabledSettings(FIRST, flags, null);
  const other = { agreeTos: true, acmeUrl: "https://b.example", dnsZone: ["Example.com."] };
  expect(enabledSettings(first, other, null).authority).toHaveProperty("dns", {
    provider: "ovh",
    secret: "dns",
    resolvers: ["[::1]:53", "10.0.0.2:53", "10.0.0.3:54"],
    zones: ["example.com"],
  });
  expect(enabledSettings(first, { dns: "none" }, null)).toStrictEqual(FIRST);
});

test("the first run needs a choice, and a new authority needs an agreement", () => {
  expect(() => enabledSettings(null, {}, null)).toThrow(/--agree-tos.*--internal-ca.*--own-certs/s);
  expect(() => enabledSettings(null, { email: "a@b.example" }, null)).toThrow("Let's Encrypt");
  expect(() => enabledSettings(FIRST, { acmeUrl: "https://b.example" }, null)).toThrow("its terms");
});

test.each<[EnableFlags, string]>([
  [{ label: ["edge"] }, "--label"],
  [{ label: ["edge==true"] }, "--label"],
  [{ label: [`a=${"b".repeat(300)}`] }, "--label"],
  [{ httpPort: "eighty" }, "--http-port"],
  [{ httpsPort: "" }, "--https-port"],
  [{ httpPort: "8443" }, "both use port 8443"],
  [{ trustedProxy: ["cdn.example"] }, "--trusted-proxy"],
  [{ trustedProxy: ["0.0.0.0/0"] }, "--trusted-proxy"],
  [{ trustedProxy: [""] }, "--trusted-proxy"],
  [{ loadBalancer: ["lb.example"] }, "--load-balancer"],
  [{ email: "ops" }, "--email"],
  [{ dns: "hetzner" }, "needs the credentials"],
  [{ dnsSecret: "dns" }, "need a DNS provider"],
  [{ dns: "exec", dnsSecret: "dns" }, "--dns is"],
  [{ dns: "--help", dnsSecret: "dns" }, "--dns is"],
  [{ dns: "hetzner", dnsSecret: "ingress:account:acme" }, "--dns-secret"],
  [{ dns: "hetzner", dnsSecret: "dns", dnsZone: ["*.example.com"] }, "--dns-zone"],
  [{ dns: "hetzner", dnsSecret: "dns", dnsResolver: ["1.1.1.1,8.8.8.8"] }, "--dns-resolver"],
  [{ agreeTos: true, acmeUrl: "http://ca.example" }, "--acme-url"],
])("%j is refused", (flags, words) => {
  expect(() => enabledSettings(FIRST, flags, null)).toThrow(words);
});

test("trusted proxies stay until `none`, which removes their field", () => {
  const old = enabledSettings(null, { ownCerts: true, trustedProxy: ["10.0.0.1"] }, null);
  expect(enabledSettings(old, {}, null).trustedProxies).toEqual(["10.0.0.1"]);
  expect(enabledSettings(old, { trustedProxy: ["none"] }, null)).not.toHaveProperty(
    "trustedProxies",
  );
});
