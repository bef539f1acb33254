import { expect, test } from "vitest";
import { fault, OrchError, orNull } from "../../../lib/errors.ts";
import type { NetworkSpec } from "../../../state/spec.ts";
import { jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { overlayShop } from "../../../test/fixtures/overlay-shop.ts";
import { failed } from "../../core/views/overlay/check-step.ts";
import { listNetworks } from "../../core/views/overlay/overlay.ts";
import { findPath } from "../../core/views/overlay/path.ts";
import { changeWarnings, checkPaths, externalWarnings, requireGuards } from "./network-checks.ts";
import { pathSchema } from "../../../contract/overlay.ts";

const { state } = overlayShop();

test.each(["a", "b", "no node"])("a check finds a caller that fails on %s", async (node) => {
  const result = findPath(state, { kind: "path", from: "shop.db", to: "proxy", port: null });
  const paths = pathSchema.array().parse(result.kind === "ok" && result.body);
  const { ok } = await checkPaths(paths, async ({ nodeName }) =>
    nodeName === node ? [failed("tunnel", "", "")] : [],
  );
  expect(ok).toBe(node === "no node");
});

test.each([
  ["shop_back", /^$/],
  ["shop_bakc", /^Did you mean "shop_back"/],
  ["blog_default", /^See/],
])("the external network %s gets the hint %s", async (engineName, hint) => {
  const networks = [{ name: "n", engineName, isExternal: true }] as const;
  const list = listNetworks(state, null);
  const warnings = await externalWarnings(jobSpec("blog", serviceSpec("db", { networks })), {
    read: async () => ({ body: list.kind === "ok" && list.body, headers: {} }),
  });
  expect(warnings[0]?.hint ?? "").toMatch(hint);
});

const pool = (subnet: string) => ({ ipam: { pools: [{ subnet }] } });
test.for<readonly [Partial<NetworkSpec>, Partial<NetworkSpec>, boolean, string | null]>([
  [pool("172.20.0.0/24"), pool("172.21.0.0/24"), true, "ipam"],
  [{ hasIpv6: true }, { hasIpv6: true, isInternal: true }, true, "internal"],
  [{ isInternal: true }, { driverOptions: { a: "b" } }, false, "driver_opts and internal"],
  [{}, { isInternal: true }, true, null],
  [{}, pool("172.20.0.0/24"), true, null],
  [pool("172.20.0.0/24"), { ...pool("172.20.0.0/24"), aliases: ["a"] }, false, null],
  [{}, { isInternal: true, engineName: "new" }, false, null],
])("a change from %j to %j (overlay: %s) warns about %s", async ([was, is, isIn, keys]) => {
  const overlay = isIn ? { overlay: { address: "10.192.0.1", ports: [] } } : {};
  const old = serviceSpec("db", { networks: [{ name: "n", ...was }], ...overlay });
  const next = serviceSpec("db", { networks: [{ name: "n", ...is }] });
  const warnings = await changeWarnings(jobSpec("j", next), {
    read: async () => ({ body: { spec: jobSpec("j", old) }, headers: {} }),
  });
  const named = warnings.map(({ message }) => /change of (.+) has no effect/.exec(message)?.[1]);
  expect(named).toEqual(keys === null ? [] : [keys]);
});

test("a job is accepted if its present version cannot be read", async () => {
  const error = new OrchError(fault("too-large", "The answer is too large", "Ask for less."));
  const spec = jobSpec("j", serviceSpec("db", { networks: [{ name: "n" }] }));
  expect(await changeWarnings(spec, { read: () => Promise.reject(error) })).toEqual([]);
});

test.each([
  ["routers.a.middlewares", "auth@file", {}, "refused"],
  ["routers.a.middlewares", "gzip, office@docker", {}, "refused"],
  ["routers.auth.middlewares", "gzip", {}, "accepted"],
  ["middlewares.authelia.forwardauth.address", "http://web/verify", {}, "accepted"],
  ["routers.a.middlewares", "auth@file", { allow: ["::1"] }, "accepted"],
  ["routers.auth.rule", "Host(`auth.test`)", {}, "accepted"],
])("the label %s=%s beside a route with %j is %s", (key, value, guard, expected) => {
  const routes = [{ domain: "a.test", path: "/", port: 80, ...guard }];
  const office = { "traefik.http.middlewares.office.ipAllowList.sourceRange": "10.0.0.0/8" };
  const services = [
    serviceSpec("web", { labels: { [`traefik.http.${key}`]: value }, routes }),
    serviceSpec("traefik", { labels: office }),
  ];
  const isAccepted = orNull(() => requireGuards({ name: "j", services })) !== null;
  expect(isAccepted ? "accepted" : "refused").toBe(expected);
});
