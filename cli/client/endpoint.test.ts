import { expect, test } from "vitest";
import { chooseEndpoints, parseHost } from "./endpoint.ts";
import type { EndpointSources } from "./endpoint.ts";

const NOTHING: EndpointSources = { hosts: null, token: null, sockets: [], dev: null };
const DEV = { hosts: ["unix:///tmp/d/n1/orch.sock"], pid: 7 };

function hosts(sources: Partial<EndpointSources>): string[] {
  return chooseEndpoints({ ...NOTHING, ...sources }).map(({ host }) => host);
}

test("if hosts are named, only these are used, in their order", () => {
  const named = "unix:///a.sock, http://10.0.0.1:7401,http://[::1]:1";
  expect(hosts({ hosts: named, sockets: ["/b.sock"], dev: DEV })).toEqual([
    "unix:///a.sock",
    "http://10.0.0.1:7401",
    "http://[::1]:1",
  ]);
});

test("otherwise sockets are used, and then a running orch dev", () => {
  expect(hosts({ sockets: ["/a.sock", "/b.sock"], dev: DEV })).toEqual([
    "unix:///a.sock",
    "unix:///b.sock",
    "unix:///tmp/d/n1/orch.sock",
  ]);
});

test("a TCP address is used only if it is named", () => {
  for (const token of [null, "t"]) {
    expect(hosts({ token })).toEqual([]);
    expect(hosts({ token, sockets: ["/a.sock"] })).toEqual(["unix:///a.sock"]);
  }
});

test("the token is sent only to the http addresses that the user names", () => {
  const named = chooseEndpoints({ ...NOTHING, hosts: "unix:///a,http://127.0.0.1:1", token: "t" });
  expect(named.map(({ token }) => token)).toEqual([null, "t"]);
  const dev = { hosts: ["http://127.0.0.1:2"], pid: 7 };
  const found = chooseEndpoints({ ...NOTHING, sockets: ["/a"], dev, token: "t" });
  expect(found.map(({ token }) => token)).toEqual([null, null]);
  expect(found.map(({ devPid }) => devPid)).toEqual([null, 7]);
});

test("the default port is 7401", () => {
  expect(parseHost("http://node1", null).origin).toBe("http://node1:7401");
  expect(parseHost("http://node1:80", null).origin).toBe("http://node1");
  expect(parseHost("http://node1:8080/", null).origin).toBe("http://node1:8080");
});

test.each([
  "node1",
  "tcp://node1",
  "unix://",
  "unix:relative",
  "http://",
  "http://a/b",
  ",",
  "ftp://a",
])("%j is not a valid host", (host) => {
  expect(() => chooseEndpoints({ ...NOTHING, hosts: host })).toThrow(/Invalid address/);
});
