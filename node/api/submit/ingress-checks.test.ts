import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import { jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { tcpPort } from "../../../test/fixtures/overlay-shop.ts";
import { ingressView } from "../../../test/fixtures/views.ts";
import {
  hostPortWarnings,
  requireFreePorts,
  requireNotForDns,
  withNewerSettings,
} from "./ingress-checks.ts";

function clusterWith(changes: Partial<IngressSettings>) {
  const settings = { ...present(ingressView().settings, "it is enabled"), ...changes };
  const data = Buffer.from(JSON.stringify(settings)).toString("base64url");
  return { left: () => 1_000, read: async () => ({ body: { data }, headers: {} }) };
}

test.each([
  ["haproxy (pid 9)", "443/tcp", true, /^orch's ingress listens.*x-orch.domain/],
  ["haproxy (pid 9)", "443/tcp", false, /^haproxy.*Stop it/],
  ["haproxy (pid 9)", "81/tcp", true, /^haproxy.*Stop it/],
  ["nginx (pid 9)", "443/tcp", true, /^nginx.*Stop it/],
])("%s on %s, with an ingress: %s", async (program, port, isEnabled, words) => {
  const taken = fault("conflict", `${program} listens`, "Stop it.", {
    listeners: [{ port, program }],
  });
  const inspector = { requireFreePorts: () => Promise.reject(new OrchError(taken)) };
  const cluster = { ...clusterWith({ isEnabled }), inspector };
  const { message, hint } = faultOf(
    await requireFreePorts("shop", () => true, cluster).catch((error: unknown) => error),
  );
  expect(`${message}. ${hint}`).toMatch(words);
});

test.for<readonly [number, Partial<IngressSettings>, number]>([
  [443, {}, 1],
  [444, {}, 0],
  [443, { isEnabled: false }, 0],
  [443, { constraints: [{ attribute: "node.labels.edge", operator: "==", value: "yes" }] }, 0],
])("the host port %i with %j gets %i warnings", async ([port, changes, count]) => {
  const spec = jobSpec("shop", serviceSpec("web", { ports: [{ ...tcpPort(port), mode: "host" }] }));
  expect(await hostPortWarnings(spec, clusterWith(changes))).toHaveLength(count);
});

const ACME = { kind: "acme", url: "https://ca.test/", email: null, root: null } as const;
const DNS = { provider: "desec", secret: "dns", resolvers: [], zones: [] };

test("a request that omits optional settings leaves them as they are", async () => {
  const newer = {
    hasAccessLog: false,
    trustedProxies: ["10.0.0.0/8"],
    authority: { ...ACME, dns: DNS },
  };
  const given = {
    ...present(ingressView().settings, "it is enabled"),
    httpPort: 81,
    authority: ACME,
  };
  expect(await withNewerSettings(given, clusterWith(newer))).toEqual({ ...given, ...newer });
  expect(await withNewerSettings(given, clusterWith({}))).toEqual(given);
});

test("the secret of the DNS challenge cannot be removed", async () => {
  const cluster = clusterWith({ authority: { ...ACME, dns: DNS } });
  await expect(requireNotForDns("dns", cluster)).rejects.toThrow("to renew certificates");
  await expect(requireNotForDns("other", cluster)).resolves.toBeUndefined();
});
