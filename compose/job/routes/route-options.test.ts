import { expect, test } from "vitest";
import { parseText, warningsOf, webFile } from "../../../test/fixtures/compose.ts";
import { loadFolder } from "../../../test/fixtures/document.ts";
import { BCRYPT } from "../../../test/fixtures/guards.ts";

function file(keys: string, logins = "anna:hidden", more = ""): string {
  const content = JSON.stringify(logins).replaceAll("$", () => "$$");
  const body = `image: a\nx-orch: {domain: {name: a.example/a, ${keys}}}\n${more}`;
  return webFile(body, `secrets: {logins: {content: ${content}}}`);
}

function refusalOf(text: string): string {
  const outcome = parseText(text);
  const problems = outcome.kind === "invalid" ? outcome.problems : [];
  expect(problems).toHaveLength(1);
  return problems.map(({ message, hint }) => `${message} | ${hint}`).join("");
}

test.each<[string, object]>([
  ["redirect: 'https://B.example/'", { redirect: "b.example" }],
  ["allow: 10.0.0.0/8", { allow: ["10.0.0.0/8"] }],
  ["password: logins", { password: { external: false, name: "logins", version: 0 } }],
  [
    String.raw`headers: {B: 0, A: true, C: "", D: "x\n"}`,
    { headers: { a: "true", b: "0", c: "", d: "x" } },
  ],
  [
    "check: false, reuse_connections: false, requests_per_minute: 60, outage_page: <p>Sorry",
    { isChecked: false, reusesConnections: false, requestsPerMinute: 60, outagePage: "<p>Sorry" },
  ],
  ["check: true, reuse_connections: true", {}],
  ["strip_prefix: yes, sticky: false, protocol: http, headers: {}", { stripsPrefix: true }],
])("reads %s", (keys, options) => {
  const outcome = parseText(file(keys));
  expect(outcome.kind === "parsed" && outcome.spec.services[0]?.routes).toEqual([
    { domain: "a.example", path: "/a", port: 80, ...options },
  ]);
});

test.each([
  ["requests_per_minute: 0", "1"],
  ["requests_per_minute: 10/s", "number"],
  ["outage_page: ./down.html", "the page itself"],
  ["outage_page: ''", "must be a text"],
  [`outage_page: ${"ü".repeat(4_001)}`, "at most 8000 bytes"],
  ["redirect: a.example", "redirect to itself"],
  ["redirect: b.example/b", "must not have a path"],
  ["redirect: '*.example.com'", "or a wildcard"],
  ["redirect: b.example, sticky: true", "reaches no task"],
  ["password: '${EMPTY}'", "must not be empty"],
  ["password: ", "must not be empty"],
  ["allow: []", "must not be empty"],
  ["allow: ['${EMPTY}']", "must be an address or a subnet"],
  ["allow: '10.0.0.1, 10.0.0.2'", "Write a list"],
  ["allow: [10.0.0.0/33]", "must be an address or a subnet"],
  ["headers: ['A: b']", "must be a map"],
  ["headers: {'a b': c}", "must be a name"],
  ["headers: {a: b, A: c}", "listed twice"],
  ["headers: {Content-Length: 1}", "frames the response"],
  [String.raw`headers: {a: "b\r\nc: d"}`, "line ends"],
  [`headers: {a: ${"ü".repeat(4_000)}}`, "at most 8000 bytes"],
  ["passwort: logins", "Did you mean password?"],
])("refuses %s", (keys, words) => {
  expect(refusalOf(file(keys))).toContain(words);
});

test.each([
  ["", "has no login"],
  ["hidden", "no user with a password in line 1"],
  ["# team\r\n\r\nhidden:", "no user with a password in line 3"],
  ["a:hidden\na:b", "repeats a user in line 2"],
  ["a: hidden", "a space beside the colon"],
  ["a:$apr1$hidden$abc", "MD5"],
  ["a:$6$hidden$abc", "one whole bcrypt or SHA-1 hash"],
  [`a:${BCRYPT},hidden:${BCRYPT}`, "one whole bcrypt or SHA-1 hash"],
  [`hidden:${BCRYPT.replaceAll("$", () => "$$")}`, "doubled dollar signs"],
  [`hidden:${BCRYPT.replace("10", "12")}`, "too slow"],
  [`a:hidden:${"0f".repeat(16)}`, "htdigest"],
  [Array.from({ length: 21 }, (_, i) => `hidden${i}:${BCRYPT}`).join("\n"), "too many bcrypt"],
  [`hidden #:${BCRYPT}`, "unusual user name"],
])("refuses the logins %j, and does not show them", (logins, words) => {
  const refusal = refusalOf(file("password: logins", logins));
  expect(refusal).toContain(words);
  expect(refusal).not.toContain("hidden");
});

test.each([
  ['a:"hidden words"', "quotes"],
  ["a:'hidden'", "quotes"],
  ["a:“hidden”", "quotes"],
  ["a:hidden # sales", "comment"],
  ["a:hidden,tom:hidden", "second login"],
  ["a:hidden; tom:hidden", "second login"],
  ["a:hidden tom:hidden", "second login"],
])("the login %j gets a warning that does not show it", (login, words) => {
  const text = file("port: 80, password: logins", `# team\r\n${login}`, "restart: always");
  expect(warningsOf(text)).toEqual([expect.stringMatching(`${words}.* line 2`)]);
  expect(JSON.stringify(warningsOf(text))).not.toContain("hidden");
});

test("usual passwords get no warning", () => {
  const logins = `# a:"old"\na:two words\nb:it's#1,2\nc:d:e\nf:${BCRYPT}`;
  expect(warningsOf(file("port: 80, password: logins", logins, "restart: always"))).toEqual([]);
});

test("a password in place of a secret's name is not shown", () => {
  expect(refusalOf(file("password: 'anna:hidden'"))).toMatch(/^(?!.*hidden).*name of a secret/);
});

test("the file of a secret that only a route uses is read", () => {
  const text = file("password: logins").replace(/content: ".*"/, "file: logins.txt");
  expect(loadFolder({ "compose.yaml": text, "logins.txt": "a:b" }).data).toMatchObject({
    secrets: { logins: { content: "a:b" } },
  });
});

test.each([
  ["8080:80", true],
  ["80", true],
  ["10.0.0.5:8080:80", true],
  ["127.0.0.1:8080:80", false],
  ["8080:81", false],
  ["8080:80/udp", false],
])("the published port %s leads around a guard: %s", (port, isRefused) => {
  const text = file("port: 80, password: logins", "a:b", `ports: ['${port}']`);
  const said = isRefused ? [refusalOf(text)] : warningsOf(text);
  const isOfGuard = said.map((line) => line.includes("around the guard of a.example/a"));
  expect(isOfGuard).toEqual(isRefused ? [true] : []);
});

test("a header's value that a comma has cut off is refused", () => {
  expect(refusalOf(file("headers: {Cache-Control: no-cache, no-store}"))).toContain("in quotes");
});
