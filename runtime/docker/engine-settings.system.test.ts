import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type Docker from "dockerode";
import type { HostConfig } from "dockerode";
import { expect, onTestFinished, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { specOf } from "../../test/compliance/engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import type { ContainerSpec } from "../engine.ts";
import { connect } from "./client.ts";
import { EngineSettings } from "./engine-settings.ts";
import { requireNeeds } from "./needs.ts";
import { withNameServer } from "./network-options.ts";
import { createOptions } from "./spec.ts";

const SPEC = specOf({ image: "a", commands: { forever: [] } }, taskId("1-0"));
const ATTACHMENT = { network: "orch", nameServer: "10.0.0.2", resolvConf: "/data/resolv.conf" };
const BOUND = { "max-size": "10m", "max-file": "3" };

/** A server that only describes itself, with `facts` as its version and its settings. */
async function engineWith(facts: object): Promise<Docker> {
  const folder = mkdtempSync(join(tmpdir(), "orch-settings-"));
  const path = join(folder, "engine.sock");
  const server = createServer(({ url = "" }, response) =>
    response.writeHead(url.includes("libpod") ? 404 : 200).end(JSON.stringify(facts)),
  );
  await once(server.listen(path), "listening");
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true, force: true });
  });
  return connect({ kind: "socket", path });
}

async function requested(facts: object, fields: Partial<ContainerSpec>): Promise<HostConfig> {
  const spec = { ...SPEC, ...fields, image: "a" };
  const finish = await new EngineSettings(await engineWith(facts)).finisher(spec, ATTACHMENT);
  const body = createOptions(spec, ownerOf("a"), ["/files/key"]);
  return finish(withNameServer(body, ATTACHMENT, false)).HostConfig ?? {};
}

test.each([
  ["json-file", "", {}, { Type: "json-file", Config: BOUND }],
  ["journald", "", {}, { Type: "", Config: {} }],
  ["journald", "", { tag: "a" }, { Type: "", Config: { tag: "a" } }],
  ["journald", "", { "max-size": "1m" }, { Type: "json-file", Config: { "max-size": "1m" } }],
  ["journald", "json-file", {}, { Type: "json-file", Config: BOUND }],
])("the engine logs with %s, and the service names %j and %j", async (own, driver, options, to) => {
  const fields = { options: { logging: { driver, options } } };
  expect((await requested({ LoggingDriver: own }, fields)).LogConfig).toEqual(to);
});

test("an engine is asked again only if it may have restarted", async () => {
  const facts = { LoggingDriver: "json-file" };
  const settings = new EngineSettings(await engineWith(facts), 0);
  const spec = { ...SPEC, image: "a" };
  /** Whether a container gets the log driver that the engine has named since the last call. */
  const notices = async (driver: string): Promise<boolean> => {
    facts.LoggingDriver = driver;
    const finish = await settings.finisher(spec, undefined);
    const { HostConfig } = finish(createOptions(spec, ownerOf("a"), []));
    return HostConfig?.LogConfig?.Type === (driver === "json-file" ? driver : "");
  };
  settings.noteStream(true);
  expect([await notices("json-file"), await notices("journald")]).toEqual([true, false]);
  settings.noteStream(false);
  settings.noteStream(true);
  expect([await notices("journald"), await notices("json-file")]).toEqual([true, false]);
  settings.noteStream(false);
  expect([await notices("json-file"), await notices("journald")]).toEqual([true, true]);
});

test("under SELinux, orch's own files get a label, and the user's folders do not", async () => {
  const secret = {
    kind: "secret",
    name: "key",
    external: false,
    version: 1,
    isFolder: false,
  } as const;
  const fields = {
    files: [{ ...secret, target: "/run/secrets/key", uid: 0, gid: 0, mode: 0o444 }],
    volumes: [{ kind: "bind", source: "/srv", target: "/d", readOnly: false, shared: false }],
  } as const;
  expect(await requested({ SecurityOptions: ["name=selinux"] }, fields)).toMatchObject({
    Binds: ["/files/key:/run/secrets/key:ro,z", "/data/resolv.conf:/etc/resolv.conf:rw,z"],
    Mounts: [{ Source: "/srv" }],
  });
  expect((await requested({ SecurityOptions: ["name=apparmor"] }, fields)).Binds).toBeUndefined();
});

test("a network without IPv4 needs Docker 28", async () => {
  const spec = { ...SPEC, networks: [{ name: "six", hasIpv4: false }] };
  const old = requireNeeds(await engineWith({ ApiVersion: "1.47" }), spec);
  await expect(old).rejects.toThrow("a network without IPv4");
  await requireNeeds(await engineWith({ ApiVersion: "1.48" }), spec);
});
