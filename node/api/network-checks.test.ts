import { expect, test } from "vitest";
import { jobSpec, serviceSpec } from "../../test/fixtures/cluster.ts";
import { overlayShop } from "../../test/fixtures/overlay-shop.ts";
import { failed } from "../core/views/check-step.ts";
import { listNetworks } from "../core/views/overlay.ts";
import { findPath } from "../core/views/path.ts";
import { checkPaths, externalWarnings } from "./network-checks.ts";
import { pathSchema } from "./overlay-schemas.ts";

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
