import { expect, test } from "vitest";
import { formatApiToken } from "../../io/api-token.ts";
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

test("the admin token is sent only to the http addresses that the user names", () => {
  const named = chooseEndpoints({ ...NOTHING, hosts: "unix:///a,http://127.0.0.1:1", token: "t" });
  expect(named.map(({ token }) => token)).toEqual([null, "t"]);
  const dev = { hosts: ["http://127.0.0.1:2"], pid: 7 };
  const found = chooseEndpoints({ ...NOTHING, sockets: ["/a"], dev, token: "t" });
  expect(found.map(({ token }) => token)).toEqual([null, null]);
  expect(found.map(({ devPid }) => devPid)).toEqual([null, 7]);
});

test("the admin token goes to a proxy on another machine, as in the releases", () => {
  expect(parseHost("http://10.0.0.1:7401", "t").token).toBe("t");
  expect(parseHost("https://10.0.0.1:7401", "t").token).toBe("t");
});

test("an API token goes to every kind of address with its CA, and a damaged one to none", () => {
  const fingerprint = "ab".repeat(32);
  const token = formatApiToken({ secret: new Uint8Array(32), fingerprint });
  const named = { hosts: "unix:///a,ssh://b,http://c,https://d:1" };
  for (const sources of [named, { sockets: ["/a"], dev: DEV }]) {
    const found = chooseEndpoints({ ...NOTHING, ...sources, token });
    expect(found.length).toBeGreaterThan(1);
    for (const each of found) expect(each).toMatchObject({ token, fingerprint });
    const cut = { ...NOTHING, ...sources, token: token.slice(0, -1) };
    expect(() => chooseEndpoints(cut)).toThrow(/cut off/);
  }
});

test("an address means the same after a context has stored it", () => {
  for (const text of ["https://a:443", "http://a:80", "https://a", "https://[::1]:7443"])
    expect(parseHost(parseHost(text, null).host, null)).toEqual(parseHost(text, null));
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
