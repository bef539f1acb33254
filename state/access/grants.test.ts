import { posix } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { grantFault, nameNeed, pathNeed, portNeed, routeNeed, siteFault } from "./grants.ts";

const words = (...all: string[]) => fc.array(fc.constantFrom(...all), { maxLength: 5 });

test("a grant has a known kind, and a value in the form of that kind", () => {
  const good = `privileged process docker-socket priority capability=NET_ADMIN device=gpu
    device=/dev/dri/* driver=nfs host-path=/ host-path=/srv/*:ro secret=db_* config=a.conf volume=*
    network=host domain=* domain=*.example.com domain=example.com/a/b port=80 port=1-65535
    alias=a.b label=traefik.* image=ghcr.io/acme/* image=registry:5000/app`.split(/\s+/);
  const bad = `root Privileged privileged=true constructor secret secret= secret=registry:ghcr.io
    capability=net_admin capability=CAP_BPF host-path=srv host-path=/srv/ host-path=/srv/../etc
    host-path=/a:rw host-path=/{{.Task.Slot}} domain=Example.com domain=*.com domain=a.*.com
    domain=a.com/ port=0 port=65536 port=9-1 port=80/tcp image=nginx:1 image=Nginx`.split(/\s+/);
  expect(good.filter((text) => grantFault(text) !== null)).toEqual([]);
  expect(["", ...bad].filter((text) => grantFault(text) === null)).toEqual([]);
  expect(grantFault("port=http")?.hint).toBe("Write it like port=8080.");
});

test("the grant site needs feature level 4, and a token without it is told the flag", () => {
  expect([grantFault("site", 3)?.code, grantFault("site", 4)]).toEqual(["invalid", null]);
  expect(siteFault({ name: "ci", grants: ["site"] }, "clone")).toBeNull();
  expect(siteFault({ name: "ci", grants: ["privileged"] }, "clone")?.hint).toContain(
    "--allow site",
  );
});

test("any text is a grant or is refused, and the refusal is safe to print", async () => {
  const start = fc.constantFrom("", "host-path=/", "domain=", "port=", "image=");
  await fc.assert(
    fc.property(start, fc.string({ unit: "binary-ascii" }), (kind, rest) => {
      expect(grantFault(kind + rest)?.message ?? "").not.toMatch(/\p{Cc}/u);
    }),
  );
});

test("the grant that a need names is valid, and meets it", async () => {
  const text = words("a", "/", ".", "..", "*", ":ro", "{{", "\n", "é").map((all) => all.join(""));
  const port = fc.integer({ min: 1, max: 65_535 });
  const need = fc.oneof(
    fc.tuple(text, fc.boolean()).map(([path, reads]) => pathNeed(`/${path}`, reads)),
    text.map((name) => nameNeed("volume", name)),
    fc.tuple(port, port).map(([a, b]) => portNeed(Math.min(a, b), Math.max(a, b))),
  );
  await fc.assert(
    fc.property(need, ({ grant, isMetBy }) => {
      expect([grantFault(grant), isMetBy([grant]), isMetBy([])]).toEqual([null, true, false]);
    }),
  );
});

test("the grant of a path permits no other path, however that is written", async () => {
  const path = words("srv", "shop", "shop2", "..", ".", "", "*").map((all) => `/${all.join("/")}`);
  await fc.assert(
    fc.property(path, (source) => {
      const isSame = posix.resolve(source) === "/srv/shop" && !source.includes("..");
      expect(pathNeed(source, false).isMetBy(["host-path=/srv/shop"])).toBe(isSame);
    }),
    { examples: [["//srv/./shop/"], ["/srv/shop2"], ["/srv/shop/a"], ["/srv/shop/a/.."]] },
  );
});

const mayMount = (path: string, reads: boolean) =>
  pathNeed(path, reads).isMetBy(["host-path=/a/*:ro"]);

test("a star in a path stays within one name, and :ro permits only reading", () => {
  expect(["/a/b", "/a", "/a/b/c", "/a/.."].filter((path) => mayMount(path, true))).toEqual([
    "/a/b",
  ]);
  expect(mayMount("/a/b", false)).toBe(false);
  expect(pathNeed("/a", true).isMetBy(["host-path=/a"])).toBe(true);
});

test("a wildcard permits the domains that are one label longer, unless another job has them", async () => {
  const labels = words("a", "example", "myexample", "com", "*");
  await fc.assert(
    fc.property(labels, fc.boolean(), (front, isShared) => {
      const domain = [...front, "example.com"].join(".");
      const need = routeNeed({ domain, path: "/" }, isShared);
      const isPermitted = front.length === 1 && (!isShared || front[0] === "*");
      expect(need.isMetBy(["domain=*.example.com"])).toBe(isPermitted);
    }),
  );
  const near = routeNeed({ domain: "a.myexample.com", path: "/" }, false);
  expect(near.isMetBy(["domain=*.example.com"])).toBe(false);
});

const mayRoute = (path: string) =>
  routeNeed({ domain: "a.com", path }, true).isMetBy(["domain=a.com/b"]);

test("a domain with a path permits that path and those below it", () => {
  expect(["/", "/b", "/b/c", "/bc", "/c/b"].filter(mayRoute)).toEqual(["/b", "/b/c"]);
});

test("ports are permitted if each of them is in some grant", async () => {
  const port = fc.integer({ min: 1, max: 12 });
  const range = fc.tuple(port, port).map(([a, b]) => [Math.min(a, b), Math.max(a, b)] as const);
  await fc.assert(
    fc.property(range, fc.array(range, { maxLength: 4 }), ([first, last], granted) => {
      const each = Array.from({ length: last - first + 1 }, (_, i) => first + i);
      expect(portNeed(first, last).isMetBy(granted.map(([a, b]) => `port=${a}-${b}`))).toBe(
        each.every((it) => granted.some(([a, b]) => a <= it && it <= b)),
      );
    }),
  );
});
