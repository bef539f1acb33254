import { expect, test } from "vitest";
import { overlayShop } from "../../../test/fixtures/overlay-shop.ts";
import { pathSchema } from "../../api/overlay-schemas.ts";
import type { PathView } from "./overlay-types.ts";
import { listNetworks, listProxied, listServices } from "./overlay.ts";
import { findPath } from "./path.ts";

const cluster = overlayShop();
const { state } = cluster;

function path(from: string, to: string): PathView {
  const result = findPath(state, { kind: "path", from, to, port: null });
  return pathSchema.parse(result.kind === "ok" ? result.body : result);
}

test.each([
  ["db", 2],
  ["DB.shop", 2],
  ["shop.db", 2],
  ["shop_db", 2],
  ["sql", 2],
  ["tasks.db", 2],
  ["2.db", 1],
])("the name %s leads to %i tasks of the caller's own job", (name, count) => {
  const slots = path("shop.proxy", name).trial?.targets.map(({ slot }) => slot);
  expect(slots).toEqual(["shop.db.1", "shop.db.2"].slice(-count));
});

test.each([
  ["shop.proxy", "bd", "service"],
  ["shop.proxy", "script", "service"],
  ["shop.proxy.1", "vault", "network"],
  ["shop.proxy", "db.blog", "network"],
  ["shop.script", "blog.db", "network"],
  ["shop.proxy", "idle", "health"],
  ["shop.proxy", "3.db", "health"],
])("the path from %s to %s breaks at the step %s", (from, to, step) => {
  const { steps, trial } = path(from, to);
  expect([steps.at(-1), trial]).toMatchObject([{ step, result: "failed" }, null]);
});

test("the lists show networks, addresses and healthy tasks", () => {
  expect(listNetworks(state, "shop_back")).toMatchObject({
    body: {
      driver: "overlay",
      internal: true,
      services: [{ tasks: [{ address: cluster.task("shop", "vault", 1).address }] }],
    },
  });
  expect(listNetworks(state, "shop_bak")).toMatchObject({ fault: { code: "not-found" } });
  expect(listServices(state)[1]).toMatchObject({
    name: "shop.db",
    healthy: 2,
    networks: ["shop_default"],
  });
});

test("only a proxy reads labels, and only those in its networks", () => {
  expect(listProxied(state, cluster.task("shop", "proxy", 1).id)).toMatchObject({
    body: [{ key: "shop.db" }],
  });
  expect(listProxied(state, cluster.task("shop", "db", 1).id)).toMatchObject({
    fault: { code: "forbidden" },
  });
  expect(listProxied(state, null)).toHaveProperty("body.length", 2);
});
