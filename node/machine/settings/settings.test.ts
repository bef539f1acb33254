import { availableParallelism, homedir, hostname, totalmem } from "node:os";
import { describe, expect, it } from "vitest";
import { faultOf } from "../../../lib/errors.ts";
import { defaultListen, SETTINGS } from "./flags.ts";
import { type NodeSettings, readSettings } from "./settings.ts";

function read(flags: Readonly<Record<string, readonly string[]>>, env = {}): NodeSettings {
  // Set a name, because the default is the host name, which may be invalid as a name for a node.
  return readSettings({ name: ["n1"], ...flags }, env, null, false);
}

/**
 * Returns the code and the flag of the fault. If the fault does not name the flag or has no hint,
 * returns its message.
 */
function refusal(flags: Readonly<Record<string, readonly string[]>>, env = {}): string {
  try {
    read(flags, env);
  } catch (error) {
    const { code, message, details, hint } = faultOf(error);
    const flag = String(details["flag"]);
    return hint !== "" && message.startsWith(`--${flag}: `) ? `${code} ${flag}` : message;
  }
  return "no refusal";
}

describe("without any settings", () => {
  it("a node has its defaults", () => {
    const hasIpv6 = defaultListen().includes("::");
    const root = process.getuid?.() === 0;
    expect(read({})).toEqual({
      name: "n1",
      listen: ["/ip4/0.0.0.0/tcp/7400", ...(hasIpv6 ? ["/ip6/::/tcp/7400"] : [])],
      advertise: [],
      discovery: true,
      api: { host: "127.0.0.1", port: 7401 },
      apiTls: null,
      dockerApi: { link: root ? "/run/orch/docker.sock" : null, group: null },
      dataDir: root ? "/var/lib/orch" : `${homedir()}/.local/share/orch`,
      datacenter: "dc1",
      labels: {},
      driver: null,
      publish: "0.0.0.0",
      portRange: { first: 20_000, last: 32_000 },
      overlay: true,
      overlayRange: null,
      devices: { declared: [], gpus: "auto" },
      vote: true,
      worker: true,
      replaceAfterMs: 30_000,
      massFailurePercent: 50,
      reserveCpuMilli: 200,
      reserveMemoryMib: 256,
      minFreeDiskMib: null,
      imageBudgetMib: null,
      logMaxAgeMs: 604_800_000,
      logMaxSizeMib: null,
      ephemeral: false,
      explicit: { name: ["n1"] },
      corrections: [],
    });
    expect(SETTINGS.find(({ flag }) => flag === "name")?.fallback()).toBe(hostname());
  });
});

describe("flags", () => {
  it("can change every setting", () => {
    const flags = {
      listen: ["127.0.0.1:1", "[::1]:2", "host.example:3", "/ip4/10.0.0.1/udp/4/quic-v1"],
      advertise: ["1.2.3.4:5"],
      "no-discovery": ["true"],
      api: ["[::1]:6"],
      "docker-link": ["/l"],
      "docker-group": ["ops"],
      "data-dir": ["/d"],
      datacenter: ["eu"],
      label: ["zone=a", "odd=x=y", "empty="],
      driver: ["process"],
      publish: ["10.0.0.1"],
      "port-range": ["1-65535"],
      "no-vote": ["true"],
      "no-worker": ["true"],
      "mass-failure-percent": ["100"],
      "reserve-cpus": ["0.35"],
      "reserve-memory": ["100M"],
      "min-free-disk": ["5g"],
      ephemeral: ["true"],
    };
    expect(read(flags)).toMatchObject({
      listen: [
        "/ip4/127.0.0.1/tcp/1",
        "/ip6/::1/tcp/2",
        "/dns/host.example/tcp/3",
        "/ip4/10.0.0.1/udp/4/quic-v1",
      ],
      advertise: ["/ip4/1.2.3.4/tcp/5"],
      discovery: false,
      api: { host: "::1", port: 6 },
      dockerApi: { link: "/l", group: "ops" },
      dataDir: "/d",
      datacenter: "eu",
      labels: { zone: "a", odd: "x=y", empty: "" },
      driver: "process",
      publish: "10.0.0.1",
      portRange: { first: 1, last: 65_535 },
      vote: false,
      worker: false,
      massFailurePercent: 100,
      reserveCpuMilli: 350,
      reserveMemoryMib: 100,
      minFreeDiskMib: 5120,
      ephemeral: true,
    });
  });

  it("win over variables, and variables over defaults", () => {
    const env = { ORCH_DATACENTER: "env", ORCH_PUBLISH: "10.0.0.2", ORCH_PORT_RANGE: "5-6" };
    expect(read({ datacenter: ["flag"] }, env)).toMatchObject({
      datacenter: "flag",
      publish: "10.0.0.2",
      portRange: { first: 5, last: 6 },
      driver: null,
    });
  });

  it("have their last value if they are repeated", () => {
    expect(read({ datacenter: ["a", "b"] }).datacenter).toBe("b");
  });
});

describe("variables", () => {
  it("hold a list with commas if the flag may be repeated", () => {
    const env = { ORCH_LABEL: "a=1,b=2", ORCH_LISTEN: "127.0.0.1:1,127.0.0.1:2" };
    const { labels, listen } = read({}, env);
    expect(labels).toEqual({ a: "1", b: "2" });
    expect(listen).toHaveLength(2);
  });

  it("may contain commas if the flag has only one value", () => {
    expect(read({}, { ORCH_DATA_DIR: "/srv/a,b" }).dataDir).toBe("/srv/a,b");
  });

  it("that are empty are ignored", () => {
    expect(read({}, { ORCH_DATACENTER: "", ORCH_LABEL: "" })).toMatchObject({
      datacenter: "dc1",
      labels: {},
    });
  });

  it("accept only true and false for a switch", () => {
    expect(read({}, { ORCH_NO_VOTE: "true", ORCH_NO_WORKER: "false" })).toMatchObject({
      vote: false,
      worker: true,
    });
    expect(refusal({}, { ORCH_NO_VOTE: "1" })).toBe("usage no-vote");
  });
});

describe("the settings for the next start", () => {
  it("are those that were given, without the data folder and without choices for this run only", () => {
    const flags = { datacenter: ["eu"], "data-dir": ["/d"], ephemeral: ["true"] };
    expect(read(flags, { ORCH_LABEL: "a=1,b=2" }).explicit).toEqual({
      name: ["n1"],
      datacenter: ["eu"],
      label: ["a=1", "b=2"],
    });
  });
});

describe("--advertise", () => {
  it.each([
    ["192.0.2.1", "/ip4/192.0.2.1/tcp/7400"],
    ["192.0.2.1:5", "/ip4/192.0.2.1/tcp/5"],
    ["2001:db8::1", "/ip6/2001:db8::1/tcp/7400"],
    ["[2001:db8::1]", "/ip6/2001:db8::1/tcp/7400"],
    ["[2001:db8::1]:5", "/ip6/2001:db8::1/tcp/5"],
    ["1a.example.org", "/dns/1a.example.org/tcp/7400"],
  ])("%s is stored as it is, and means %s", (word, address) => {
    for (const settings of [read({ advertise: [word] }), read({}, { ORCH_ADVERTISE: word })])
      expect(settings).toMatchObject({ advertise: [address], explicit: { advertise: [word] } });
  });

  it.each(["", " "])("names the blank value '%s' as it was typed", (word) => {
    expect(() => read({ advertise: [word] })).toThrow(`"${word}" is not a host`);
  });

  it("takes the port on which other machines reach the node", () => {
    const flags = { advertise: ["host"], listen: ["127.0.0.1:1", "0.0.0.0:2"] };
    expect(read(flags).advertise).toEqual(["/dns/host/tcp/2"]);
    expect(refusal({ ...flags, listen: ["0.0.0.0:0"] })).toBe("usage advertise");
  });
});

const advertised = (word: string): [string, string] => ["advertise", word];

describe("a value that is not valid is refused with the name of its flag", () => {
  it.each([
    ["name", ""],
    ["name", "-a"],
    ["name", "two words"],
    ["name", "a".repeat(64)],
    ["listen", "7400"],
    ["listen", "127.0.0.1"],
    ["listen", "127.0.0.1:70000"],
    ["listen", "::1:7400"],
    ["listen", "/ip4/nonsense"],
    ...["", "7400", "0.0.0.0", "::", "[::]", "192.0.2", "192.0.2.256", "192.0.2.256:7400"].map(
      advertised,
    ),
    ...["two words", "a..b", "host:", "host:70000", "[host]", "http://host", "10.0.0.0/8"].map(
      advertised,
    ),
    ...["2001:db8:::1", "[2001:db8::1", "fe80::1%eth0", "/nonsense"].map(advertised),
    ["api", "127.0.0.1"],
    ["api", "0.0.0.0:7401"],
    ["api", "example.org:7401"],
    ["label", "zone"],
    ["label", "=eu"],
    ["driver", "podman"],
    ["port-range", "20000"],
    ["port-range", "0-10"],
    ["port-range", "10-9"],
    ["port-range", "1-65536"],
    ["no-vote", "yes"],
    ["no-worker", "no"],
    ["ephemeral", ""],
    ["mass-failure-percent", "0"],
    ["mass-failure-percent", "101"],
    ["mass-failure-percent", "50%"],
    ["reserve-cpus", "half"],
    ["reserve-cpus", "-1"],
    ["reserve-cpus", String(availableParallelism())],
    ["reserve-memory", "256"],
    ["reserve-memory", "1t"],
    ["min-free-disk", "10%"],
    ["reserve-memory", `${Math.floor(totalmem() / 1024 / 1024)}m`],
  ])("--%s %s", (flag, word) => {
    expect(refusal({ [flag]: [word] })).toBe(`usage ${flag}`);
  });
});

describe("the API with TLS", () => {
  const port = { "api-tls": ["[::]:7443"] };
  const files = { "api-tls-cert": ["/nonexistent/a.pem"], "api-tls-key": ["/nonexistent/a.key"] };

  it("has an address until it is set to none", () => {
    expect(read(port).apiTls).toEqual({ address: { host: "::", port: 7443 }, files: null });
    expect(read({ "api-tls": ["none"], ...files }).apiTls).toBeNull();
  });

  it.each([
    [{ "api-tls": ["7443"] }, "api-tls"],
    [{ ...port, "api-tls-cert": ["/a.pem"] }, "api-tls-key"],
    [{ ...port, ...files, "api-tls-key": ["a.key"] }, "api-tls-key"],
    [{ ...port, ...files }, "api-tls-cert"],
    [files, "api-tls-cert"],
  ])("refuses %j", (flags, flag) => {
    expect(refusal(flags)).toBe(`usage ${flag}`);
  });
});
