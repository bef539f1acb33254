import * as fc from "fast-check";
import { expect, test } from "vitest";
import { routeName } from "../../../state/ingress/routes.ts";
import { routeSchema } from "../../../state/schemas/ingress/ingress.ts";
import { parseText, problemsOf, webFile, webOf } from "../../../test/fixtures/compose.ts";
import { parseAddress } from "./route-address.ts";

const body = (domain: string, more = ""): string =>
  `image: a\nx-orch: {domain: ${domain}}\n${more}`.trimEnd();

function routesOf(domain: string, more = ""): readonly string[] | undefined {
  return webOf(body(domain, more)).routes?.map((route) => `${routeName(route)} ${route.port}`);
}

function refusalOf(text: string): string {
  const outcome = parseText(text);
  const problems = outcome.kind === "invalid" ? outcome.problems : [];
  expect(problems).toHaveLength(1);
  return problems.map(({ message, hint }) => `${message} | ${hint}`).join("");
}

test.each([
  ["shop.example.com", "shop.example.com 80"],
  ["'HTTPS://Shop.Example.COM./'", "shop.example.com 80"],
  ["localhost", "localhost 80"],
  ["a.example/Api/v2/", "a.example/Api/v2 80"],
  ["Bücher.example/größe", "xn--bcher-kva.example/gr%C3%B6%C3%9Fe 80"],
  ["bu\u0308cher.example/o\u0308", "xn--bcher-kva.example/%C3%B6 80"],
  ["a.example/%c3%b6%7e", "a.example/%C3%B6~ 80"],
  ["a.example/.well-known/matrix", "a.example/.well-known/matrix 80"],
  ["{name: a.example, path: api/, port: '8000'}", "a.example/api 8000"],
  ["{name: a.example/api}", "a.example/api 80"],
])("the domain %s is the route %s", (domain, route) => {
  expect(routesOf(domain)).toEqual([route]);
});

test("a route takes a port of another protocol if it names it", () => {
  expect(routesOf("{name: a.example, port: 2222}", "expose: [2222]")).toEqual(["a.example 2222"]);
});

test("a list gives several routes, and an empty one gives none", () => {
  expect(routesOf("[a.example, {name: b.example, port: 81}]")).toEqual([
    "a.example 80",
    "b.example 81",
  ]);
  expect([routesOf("[]"), routesOf("!reset null")]).toEqual([undefined, undefined]);
});

test.each([
  ["expose: [8000, 53/udp]", 8000],
  ["ports: ['8080:3000', '53:53/udp']", 3000],
  ["expose: [3000]\nports: ['8080:3000']", 3000],
])("a route takes the only TCP port of %j", (more, port) => {
  expect(routesOf("a.example", more)).toEqual([`a.example ${port}`]);
});

test.each([
  ["''", "is empty | If it comes from a variable"],
  ["", "For no domain, write []"],
  ["null", "not an empty value"],
  ["/api", "is a path without a domain"],
  ["shop.", "empty part"],
  [".example.com", "empty part"],
  ["'a.example b.example'", "as a list"],
  ["'a.example,b.example'", "as a list"],
  [String.raw`"a.example\n"`, "line ends"],
  [`'"a.example"'`, "is not a domain"],
  ["a_b.example", "is not a domain"],
  ["me@a.example", "is not a domain"],
  ["'a.example:'", "is not a domain"],
  [`${"a".repeat(64)}.example`, "is not a domain"],
  ["'*.com'", "wildcard"],
  ["'*'", "wildcard"],
  ["'*.*.example.com'", "wildcard"],
  ["'a.*.example.com'", "wildcard"],
  ["'shop*.example.com'", "wildcard"],
  ["'*.10.0.0.1'", "IP address"],
  ["a.example/api/*", "includes all paths below"],
  ["192.0.2.1", "IP address"],
  ["'[2001:db8::1]'", "IP address"],
  ["'2001:db8::1'", "IP address"],
  ["'a.example:8080'", "{name: a.example, port: 8080}"],
  ["'http://a.example'", "plain_http: true"],
  ["a.example/a/../b", "between slashes"],
  ["a.example/%2e", "between slashes"],
  ["a.example/a//b", "between slashes"],
  ["'a.example?x=1'", "query"],
  ["'a.example/a#b'", "query"],
  [`"a.example/it's"`, "has a character"],
  ["a.example/100%", "has a character"],
  ["{name: a.example, path: /a b}", "has a character"],
  [`a.example/${"a".repeat(200)}`, "more than 200"],
  ["a.example/.well-known/orch", "answered by orch"],
  ["a.example/.well-known/acme-challenge/x", "answered by orch"],
  ["[a.example, A.example/]", "listed twice"],
  ["{port: 80}", "name is missing"],
  ["{host: a.example}", "Valid keys: name, path, port"],
  ["{name: a.example/a, path: /b}", "both name and path"],
  ["{name: a.example, port: 0}", "at least 1"],
  ["true", "must be a text"],
])("the domain %s is refused", (domain, words) => {
  expect(refusalOf(webFile(body(domain)))).toContain(words);
});

test.each([
  [body("a.example", "expose: [81]\nports: ['82']"), "Choose one: {name: a.example, port: 81}"],
  [body("a.example", "ports: ['222:22']"), "only port is 22, which is usually not for HTTP"],
  [body("a.example", "expose: [5432]"), "{name: a.example, port: PORT}"],
  [body("a.example", "expose: [81-83]"), "several ports (81-83)"],
  [body("a.example", "network_mode: host"), "Remove network_mode"],
  [body("a.example", "network_mode: none"), "Remove network_mode"],
  [body("a.example", "deploy: {mode: replicated-job}"), "batch work"],
  ["command: a\nx-orch: {domain: a.example}", "a process cannot"],
  ["image: a\nx-orch: {domains: [a.example]}", "Did you mean domain?"],
])("the service %j is refused", (service, words) => {
  expect(refusalOf(webFile(service))).toContain(words);
});

const WEB = "web: {image: a, x-orch: {domain: [a.example]}}";
const file = (more: string): string => `services: {${WEB}, other: {extends: web, ${more}}}`;

test("a sidecar is told to put the domain on its primary", () => {
  const app = "app: {image: a, network_mode: 'service:vpn', x-orch: {domain: a.example}}";
  expect(refusalOf(`services: {vpn: {image: a}, ${app}}`)).toContain("Put the domain on vpn");
});

test("two services cannot have one route, and `extends` replaces the routes", () => {
  expect(refusalOf(file(""))).toContain("already goes to the service web");
  expect(problemsOf(file("x-orch: {domain: []}"))).toEqual([]);
  expect(problemsOf(file("x-orch: {domain: !reset null}"))).toEqual([]);
  expect(problemsOf(file("x-orch: {domain: [a.example/api]}"))).toEqual([]);
});

test("a step of pre_start does not get the routes of its service", () => {
  const outcome = parseText(webFile(body("a.example", "pre_start: [{command: b}]")));
  const services = outcome.kind === "parsed" ? outcome.spec.services : [];
  expect(services.map(({ routes }) => routes?.length)).toEqual([undefined, 1]);
});

test("an accepted address fits the schema, and means the same when it is read again", async () => {
  const piece = fc.constantFrom(...Array.from("aZ0.-/%2eü。 \n\"'\\:@\u200B\uD800"), "%25", ".de");
  const texts = fc.array(piece, { maxLength: 6 }).map((pieces) => pieces.join(""));
  await fc.assert(
    fc.property(fc.constantFrom("", "a.example", "a.example/"), texts, (start, rest) => {
      const parsed = parseAddress(start + rest);
      if (parsed.kind === "bad") return;
      expect(routeSchema.safeParse({ ...parsed.value, port: 80 }).error).toBeUndefined();
      expect(parseAddress(routeName(parsed.value))).toEqual(parsed);
    }),
    { numRuns: 1_000 },
  );
});

test("a wildcard is written like any other domain", () => {
  expect(routesOf("'*.Bücher.example./api'")).toEqual(["*.xn--bcher-kva.example/api 80"]);
});
