import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Directory } from "../../../../state/overlay/directory.ts";
import { routeSchema } from "../../../../state/schemas/ingress/ingress.ts";
import { allRows, service, task } from "../../../../test/fixtures/named-rows.ts";
import { weightsOf } from "../pools.ts";
import { mapCommands, type Maps, mapText, routingOf, shownEntries } from "./maps.ts";
import { backendsOf, serverCommands, type Weights } from "./servers.ts";

function stateOf(rows: Parameters<typeof allRows>[0], before?: Maps, weights: Weights = new Map()) {
  const directory = new Directory();
  directory.apply(allRows(rows), true);
  const { maps, pools } = routingOf(directory, new Set());
  const backends = backendsOf(pools.keys(), before?.pools ?? new Map(), weights, 2);
  const rest = { pools: backends, logins: new Map(), domains: new Map(), node: new Map() };
  return { maps: { ...maps, ...rest }, weights: weightsOf({ pools, backends }) };
}

const mapsOf = (rows: Parameters<typeof allRows>[0]): Maps => stateOf(rows).maps;

/** Which of two services has the route, and the hosts of its tasks. */
const layout = fc
  .tuple(fc.constantFrom(1, 2), fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { minLength: 1 }))
  .map(([owner, hosts]) => [
    service(`j.s${owner}`, `10.0.0.${owner}`, {
      routes: [{ domain: "shop.test", path: "/", port: 80 }],
    }),
    ...hosts.map((host) => task(`j.s${owner}`, `10.1.${owner}.${host}`)),
  ]);

test("after each single command of a change, every request finds a task", async () => {
  await fc.assert(
    fc.property(layout, layout, (before, after) => {
      const from = stateOf(before);
      const to = stateOf(after, from.maps);
      const [pools, routes] = [new Map(from.maps.pools), new Map(from.maps.routes)];
      const ready = new Set(from.weights.keys());
      const { enable, disable } = serverCommands(from.weights, to.weights, "2.6");
      for (const command of [...enable, ...mapCommands(from.maps, to.maps), ...disable]) {
        const [verb, kind, name = "", key = "", value = ""] = command.split(" ");
        if (name === "names.map" || name === "targets.map") continue;
        const map = name === "routes.map" ? routes : pools;
        expect(map.has(key)).toBe(kind === "map" && verb !== "add");
        if (value === "ready") ready.add(name);
        else if (value === "maint") ready.delete(name);
        else if (verb === "del") map.delete(key);
        else if (kind === "map") map.set(key, value);
        const backend = pools.get(routes.get("shop.test/") ?? "");
        expect([...ready].some((server) => server.startsWith(`${backend}/`))).toBe(true);
      }
      expect([pools, routes, ready]).toEqual([
        to.maps.pools,
        to.maps.routes,
        new Set(to.weights.keys()),
      ]);
    }),
  );
});

test("whatever the schema takes as a route stays two words of one line", async () => {
  const unit = fc.constantFrom(...Array.from(`aZ0./-_%@:+=~ "'\n\r\t;#\\$<ü`), "/api", ".test");
  const text = fc.string({ unit, maxLength: 4 });
  await fc.assert(
    fc.property(text, text, (domain, path) => {
      for (const route of [
        { domain: `a${domain}`, path: "/", port: 80 },
        { domain: "a.test", path: `/${path}`, port: 80 },
      ].filter((each) => routeSchema.safeParse(each).success)) {
        const { routes } = mapsOf([service("j.s", "10.0.0.1", { routes: [route] })]);
        expect(mapText(routes)).toMatch(/^[^\s;#\\<"'$]+ 10\.0\.0\.1:80\n$/);
        expect(shownEntries(`0x1f ${mapText(routes)}`)).toEqual(routes);
      }
    }),
    { numRuns: 1_000 },
  );
});

test("after each single command of a change, a new guarded path is closed", () => {
  const home = { domain: "a.test", path: "/", port: 80 };
  const routes = [home, { ...home, path: "/admin", allow: ["::1"] }];
  const commands = mapCommands(mapsOf([]), mapsOf([service("j.s", "10.0.0.1", { routes })]));
  const lines = commands.filter((line) => / (?:subnets|guards|routes)[.]map/.test(line));
  expect(lines.map((line) => line.replace(/^add map (\w+)\S+ \S+ (,\S*,)?.*/, "$1$2"))).toEqual([
    "subnets",
    "guards",
    "routes,strict,",
    "routes,allow,strict,",
  ]);
});

test("an outdated task gets its requests on its own port", () => {
  const { weights } = stateOf([
    service("j.s", "10.0.0.1", { routes: [{ domain: "a.test", path: "/", port: 90 }] }),
    task("j.s", "10.1.0.1", { routePorts: [{ wanted: 90, own: 80 }] }),
    task("j.s", "10.1.0.2", { routePorts: [] }),
  ]);
  expect([...weights.keys()].join()).toMatch(/^p0\/10.1.0.1:80:[^,]+,p0\/10.1.0.2:90:[^,]+$/);
});

test("a backend gets no other pool while a request may still wait in it", () => {
  const routes = [{ domain: "a.test", path: "/", port: 80 }];
  const first = stateOf([service("j.s", "10.0.0.1", { routes }), task("j.s", "10.1.0.1")]);
  const next = [service("k.s", "10.0.0.2", { routes })];
  expect([...stateOf(next, mapsOf([]), first.weights).maps.pools.values()]).toEqual(["p1"]);
  expect([...stateOf(next, mapsOf([])).maps.pools.values()]).toEqual(["p0"]);
});
