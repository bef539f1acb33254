import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { guardOffer } from "../../node/features/ingress/guards/offer.ts";
import { ApiServer, memoryVault } from "../../test/fixtures/api-server.ts";
import { orch, type OrchFinished } from "../../test/fixtures/orch-process.ts";

/* The real commands against the real API of a node in memory. */

const servers: ApiServer[] = [];

afterEach(() => Promise.all(servers.splice(0).map((server) => server.stop())));

async function start(): Promise<ApiServer> {
  const server = await ApiServer.start();
  servers.push(server);
  return server;
}

function run({ api }: ApiServer, ...words: readonly string[]): Promise<OrchFinished> {
  return orch(words, { ORCH_HOST: `unix://${api.addresses.socketPath}` });
}

test("the records of the ingress are hidden and safe, and a backup brings them back", async () => {
  const [old, fresh] = [await start(), await start()];
  const long = `ingress:own:*.${"a".repeat(62).concat(".").repeat(3)}${"b".repeat(59)}`;
  const names = [`${long}.de`, `${long}.fr`];
  const commands = [
    { kind: "config-put", name: "ingress:settings", data: "e30", ifVersion: null } as const,
    ...(await Promise.all(
      names.map(async (name) => {
        const data = await old.backend.seal(name, Buffer.from("{}"));
        return { kind: "secret-put", name, data, ifVersion: null } as const;
      }),
    )),
  ];
  for (const [i, command] of commands.entries())
    await old.backend.request({ kind: "write", key: String(i), command }, 5_000);
  for (const [kind = "", name = ""] of [
    ["config", "ingress:settings"],
    ["secret", `${long}.de`],
  ]) {
    expect(await run(old, kind, "ls", "-q")).toMatchObject({ code: 0, stdout: "" });
    expect((await run(old, kind, "rm", name)).stderr).toContain("belongs to the ingress");
  }
  const [file, phrase] = [join(old.folder, "backup"), join(old.folder, "phrase")];
  writeFileSync(phrase, "a long and secret passphrase");
  expect((await run(old, "cluster", "backup", file, "--plain")).stderr).toContain(
    "add your own again",
  );
  expect((await run(old, "cluster", "restore", file, "--dry-run")).stderr).toContain(
    "your own again",
  );
  expect((await run(old, "cluster", "backup", file, "--passphrase-file", phrase)).stderr).toMatch(
    /0 configs and 0 secrets.*settings of the ingress and 2 certificates of your own/s,
  );
  expect(
    await run(fresh, "cluster", "restore", "-q", file, "--passphrase-file", phrase),
  ).toMatchObject({ code: 0, stdout: `${names.join("\n")}\ningress:settings\n` });
  expect([...fresh.machine.node.replica.state.secrets.keys()].toSorted()).toEqual(names);
});

test("a plan shows a domain", async () => {
  const job = ["--image", "web", "--domain", "Shop.example.com", "--domain-port", "8000"];
  const server = await start();
  await run(server, "run", "-d", "--image", "web");
  expect(await run(server, "plan", "--name", "web", ...job)).toEqual({
    code: 2,
    stdout: expect.stringMatching(/x-orch\.domain.*shop\.example\.com/),
    stderr: "",
  });
});

test("a dry run of a restore fails for a stopped job only if it differs", async () => {
  const server = await start();
  const file = join(server.folder, "backup");
  const dryRunAfter = async (domain: string): Promise<OrchFinished> => {
    await run(server, "run", "-d", "--name", "web", "--image", "web", "--domain", domain);
    if (domain === "a.example") await run(server, "cluster", "backup", file, "--plain");
    await run(server, "stop", "web", "--yes");
    return run(server, "cluster", "restore", file, "--dry-run");
  };
  expect((await dryRunAfter("a.example")).stdout).toContain("would restore job web");
  expect((await dryRunAfter("b.example")).stdout).toMatch(/^failed job web.*differs/);
});

test("a secret that would close a route is refused, and the old logins stay", async () => {
  const server = await start();
  const [file, logins] = [join(server.folder, "compose.yaml"), join(server.folder, "logins")];
  const setTo = (text: string): Promise<OrchFinished> => {
    writeFileSync(logins, text);
    return run(server, "secret", "set", "logins", logins);
  };
  const web = "{image: web, x-orch: {domain: {name: a.example, password: logins}}}";
  writeFileSync(file, `name: a\nservices: {web: ${web}}\nsecrets: {logins: {external: true}}`);
  expect([(await setTo("no login")).code, (await setTo("anna:one")).code]).toEqual([0, 0]);
  expect(await run(server, "run", "-d", "-f", file)).toMatchObject({ code: 0 });
  const version = () => server.machine.node.replica.state.secrets.get("logins")?.version;
  const before = version();
  expect((await setTo("anna:one\nben")).stderr).toMatch(/guards a.example.* line 2/);
  expect(version()).toBe(before);
  expect(await setTo("ben:two")).toMatchObject({ code: 0 });
});

test("a backup brings back the logins of routes", async () => {
  const [old, fresh] = [await start(), await start()];
  const write = (name: string, text: string): string => {
    writeFileSync(join(old.folder, name), text);
    return join(old.folder, name);
  };
  const domain = ["own", "shared"].map((name) => ({ name: `${name}.example`, password: name }));
  const services = { web: { image: "web", "x-orch": { domain } } };
  await run(old, "secret", "set", "shared", write("shared", "ben:b"));
  for (const content of ["anna:first", "anna:second"]) {
    const secrets = { own: { content }, shared: { external: true } };
    const compose = write("compose.yaml", JSON.stringify({ name: "shop", services, secrets }));
    expect(await run(old, "run", "-d", "-f", compose)).toMatchObject({ code: 0 });
  }
  const words = [
    join(old.folder, "backup"),
    "--passphrase-file",
    write("phrase", "a long and secret passphrase"),
  ];
  await run(old, "cluster", "backup", ...words);
  expect(await run(fresh, "cluster", "restore", ...words)).toMatchObject({ code: 0 });
  const opened: string[] = [];
  const offer = guardOffer(fresh.machine.node.replica.state, (key, data) => {
    const bytes = memoryVault().open(key, data);
    opened.push(Buffer.from(bytes).toString());
    return bytes;
  });
  expect([opened, offer?.unusable]).toEqual([["anna:second", "ben:b"], []]);
});

test("a restore ends with a warning that it has left out the floating address", async () => {
  const [old, fresh] = [await start(), await start()];
  const put = { kind: "config-put", name: "ingress:failover", data: "e30" } as const;
  const command = { ...put, ifVersion: null };
  await old.backend.request({ kind: "write", key: "k", command }, 5_000);
  const file = join(old.folder, "backup");
  await run(old, "cluster", "backup", file, "--plain");
  expect((await run(fresh, "cluster", "restore", file)).stderr).toMatch(
    /Warning: the floating address .* --address or --hook\.\n$/,
  );
});
