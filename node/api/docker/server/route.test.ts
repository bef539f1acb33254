import * as fc from "fast-check";
import { expect, test } from "vitest";
import { messageOf } from "../../../../lib/errors.ts";
import { DOCKER_ENDPOINTS } from "../../../core/access/docker.ts";
import { ENDPOINTS } from "../endpoints.ts";
import { refuseNewer } from "./old-engine.ts";
import { route } from "./route.ts";
import { engineTarget, offeredMinor } from "../versions.ts";

function outcome(method: string, target: string, isWorker = false): string {
  try {
    return route(method, target, isWorker).kind;
  } catch (error) {
    return messageOf(error);
  }
}

test("no spelling of a Swarm path reaches the engine", async () => {
  const spelling = fc.tuple(
    fc.constantFrom("", "/v1.41", "/v1.41.0", "/", "/x/..", "/libpod/..", "/v1.41/v1.41", "/."),
    fc.constantFrom("/swarm", "/nodes", "/services", "/tasks", "/secrets", "/configs"),
    fc.constantFrom("", "/", "/a", "/a/b/c", "/leave", "/a%0a", "/%zz"),
  );
  const methods = fc.constantFrom("GET", "HEAD", "POST", "DELETE", "PATCH");
  await fc.assert(
    fc.property(methods, spelling, fc.integer({ min: 1, max: 30 }), (method, parts, at) => {
      const target = parts
        .join("")
        .replaceAll(/./g, (letter, index) =>
          index === at ? `%${letter.charCodeAt(0).toString(16)}` : letter,
        );
      expect(outcome(method, target)).not.toBe("engine");
    }),
    { numRuns: 200 },
  );
});

test.each([
  ["/v1.24/version", "endpoint"],
  ["/v1.54/_ping", "ping"],
  ["/networks/", "endpoint"],
  ["/v1.41/images/services/json", "engine"],
  ["/v4.0.0/libpod/secrets/json", "engine"],
  ["/v1.55/info", "client version 1.55 is too new. Maximum supported API version is 1.54"],
  ["/v2.0/images/json", "client version 2.0 is too new"],
  ["/v1.5/info", "client version 1.5 is too old. Minimum supported API version is 1.24"],
])("GET %s: %s", (target, expected) => {
  expect(outcome("GET", target)).toContain(expected);
});

test("a request has its version, its id and the first value of each parameter", () => {
  expect(route("GET", "/v1.35/distribution/r:5000/a%2Fb:1/json?x=1+2&x=3")).toMatchObject({
    request: { minor: 35, id: "r:5000/a/b:1", query: { x: "1 2" } },
  });
});

test("the offered version follows the engine, and the engine gets a version that it speaks", () => {
  expect([40, 47, 60].map((newest) => offeredMinor({ oldest: 24, newest }))).toEqual([41, 47, 54]);
  const targets = ["/v1.24/a", "/v1.45/a", "/v1.54/a", "/a"];
  const sent = targets.map((target) => engineTarget(target, { oldest: 44, newest: 52 }));
  expect(sent).toEqual(["/v1.44/a", "/v1.45/a", "/v1.52/a", "/a"]);
});

test.each([
  ["/volumes/prune", null, "anonymous volumes"],
  ["/build/prune?reserved-space=5", null, "space"],
  ["/networks/create", { EnableIPv4: false }, "EnableIPv4"],
  ["/networks/a/connect", { EndpointConfig: { GwPriority: 1 } }, "GwPriority"],
  ["/images/a/b?force=1&platforms=x", null, "platforms"],
  ["/containers/create", { hostconfig: { Mounts: [{ VolumeOptions: { Subpath: "a" } }] } }, "Sub"],
])("%s is refused only if an older engine would do something else", (path, body, named) => {
  const old = { oldest: 12, newest: 41 };
  expect(() => refuseNewer(`/v1.54${path}`, body, old)).toThrow(named);
  expect(() => refuseNewer(`/v1.41${path}`, body, old)).not.toThrow();
  expect(() => refuseNewer(`/v1.54${path}`, body, { ...old, newest: 50 })).not.toThrow();
});

test("each endpoint has a rule for workers", () => {
  const names = ENDPOINTS.map(({ method, path }) => `${method} ${path}`);
  expect(Object.keys(DOCKER_ENDPOINTS).toSorted()).toEqual(names.toSorted());
});

test("a worker refuses the cluster's endpoints, and leaves the others to its engine", () => {
  expect(outcome("GET", "/v1.41/services", true)).toMatch(/^This node is not a swarm manager\./);
  const others = ["/containers/json", "/images/json", "/info"];
  expect(others.map((path) => outcome("GET", path, true))).toEqual([
    "engine",
    "engine",
    "endpoint",
  ]);
});
