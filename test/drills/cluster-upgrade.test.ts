import { execFile } from "node:child_process";
import { globSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { beforeAll, expect, test } from "vitest";
import { sendFile } from "../../cli/artifacts/send.ts";
import { Client } from "../../cli/client/client.ts";
import { parseHost } from "../../cli/client/endpoint.ts";
import type { ClusterView } from "../../contract/cluster.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isBusy, type NodeUpgradeView } from "../../contract/upgrade.ts";
import { DATA_FORMAT } from "../../lib/data-format.ts";
import { releaseNumber } from "../../runtime/installation.ts";
import { SWITCH_SCRIPT, UNPACK_SCRIPT, versionFolder } from "../../runtime/layout.ts";
import { server } from "../fixtures/machine-image.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { releasePackages } from "../fixtures/releases.ts";
import { lastRelease } from "../releases/recorded.ts";
import { NODE_SOCKET, type Server } from "../fixtures/servers/server.ts";
import { addImage, installOverlayTools, runJob } from "../fixtures/servers/tasks.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Traffic } from "../fixtures/traffic.ts";
import { packagesFor } from "../fixtures/servers/orch.ts";
import { need } from "../needs/need.ts";

// Covers: cli/upgrade/ cli/packages/ node/host/upgrade/ node/host/systemd/ packaging/debian/
// Covers: runtime/layout

/*
 * Runs `orch cluster upgrade` on three installed nodes: s1 has the Debian package, s2 an archive in
 * /opt/orch itself, and s3 one in a folder of its own. s1 and s3 begin with a real release. The
 * tests run in order.
 */

const ARCHITECTURE = process.arch === "x64" ? "amd64" : process.arch;
const RELEASE = lastRelease();
const SLOW = { timeout: 600_000 };
const PATIENCE = { timeout: 180_000, interval: 250 };
const REQUEST_PAUSE_MS = 50;
const LOOK_MS = 1_000;

need("dpkg-deb");
const lab = await testLab({ servers: 3 });
const [one, two, three] = [lab.server(1), lab.server(2), lab.server(3)];
const release = releaseNumber();
let releasedVersion = "";
let containers: readonly string[] = [];

/** The build `faulty` does what /opt/fault says, and ends at its start if there is no such file. */
const FAULT = `if (process.argv.includes("start")) {
  const fs = process.getBuiltinModule("fs");
  const crash = (depth) => {
    if (depth > 0) return crash(depth - 1);
    throw new Error("This build does not start");
  };
  if (!fs.existsSync("/opt/fault")) crash(10);
  if (fs.readFileSync("/opt/fault", "utf8") === "hang") {
    process.on("SIGUSR2", () => {}).on("SIGTERM", () => {});
    await new Promise(() => setInterval(() => {}, 1000));
  }
}`;

/** Makes builds with the same release number from the real packages. */
const BUILDS_SCRIPT = `
  cp -r "$1" out
  dpkg-deb --raw-extract out/*.deb tree
  bundle=tree/usr/lib/orch/dist/bundle
  name() {
    sed -i -E '/"release": "/{n;s/"id": "[^"]+"/"id": "'$1'"/}' $bundle/*.mjs
    # Another mark keeps builds from sharing compiled code. No edit may change the length of a part.
    sed -i -E "s#// [0-9a-f]{64}#// $(echo $1 | sha256sum | cut -c1-64)#" $bundle/*.mjs $bundle/*.parts
    sed -i "s/^Version: .*/Version: ${release}+$1/" tree/DEBIAN/control
  }
  deb() { dpkg-deb -Zzstd -z1 --build tree $1.deb; }
  archive() { tar -c -C tree/usr/lib orch | gzip -1 >$1.tar.gz; }
  name old; deb old; archive old
  name new; deb new; archive new
  name faulty; printf '\\n%s\\n' "$FAULT" | cat - $bundle/node.mjs >edited; mv edited $bundle/node.mjs
  deb faulty; archive faulty
  name ancient; sed -i -E 's/dataFormat: [0-9]+/dataFormat: 2/' $bundle/cli.parts
  deb ancient; archive ancient
  name foreign; head -c 4096 tree/usr/lib/orch/libexec/node >program
  printf '\\${ARCHITECTURE === "amd64" ? "267" : "076"}' | dd of=program bs=1 seek=18 conv=notrunc
  mv program tree/usr/lib/orch/libexec/node; deb foreign; archive foreign
  cp old.deb damaged.deb; printf damage | dd of=damaged.deb bs=1 seek=9000000 conv=notrunc`;

function command(build: string, flags = ""): string {
  return `orch cluster upgrade ${flags} /root/${build}.deb /root/${build}.tar.gz`;
}

function upgrade(from: Server, build: string): Promise<OrchFinished> {
  return from.attempt(command(build), "", 500);
}

async function refusal(files: string, text: RegExp): Promise<void> {
  expect(await two.attempt(`orch cluster upgrade ${files}`)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(text),
  });
}

function versionOf(build: string | undefined): string {
  return build === RELEASE ? releasedVersion : `${release}+${build}`;
}

async function installedVersion(machine: Server): Promise<string> {
  const { version, build } = JSON.parse(await machine.sh("orch version --json"));
  return `${version}+${build}`;
}

/** The build that runs and the build that is installed, for each machine. */
async function expectBuilds(...builds: readonly string[]): Promise<void> {
  const nodes = await one.get<NodeView[]>("/v1/nodes");
  for (const [at, machine] of lab.servers.entries()) {
    const version = versionOf(builds[at]);
    const node = nodes.find(({ name }) => name === machine.name);
    expect(node).toMatchObject({ status: "ready", version });
    expect(await installedVersion(machine)).toBe(version);
    await machine.sh("test ! -e /etc/systemd/system/orch-upgrade.service");
  }
  const known = await one.sh("dpkg-query --show --showformat='${Status} ${Version}' orch");
  // The version of a real package also has the time of its commit.
  expect(known.replace(/\+\d+\./, "+")).toBe(`install ok installed ${versionOf(builds[0])}`);
}

/** Every task that there has been, and the process of each container. */
async function tasks(): Promise<readonly string[]> {
  const script = `docker ps -q --filter label=orch.task |
    xargs -r docker inspect --format '{{.Id}} {{.State.Pid}}'`;
  const found = await Promise.all(lab.servers.map((machine) => machine.sh(script)));
  const running = found.join("\n").match(/.+/g) ?? [];
  const all = await one.get<TaskView[]>("/v1/tasks?all=true");
  expect(running).toHaveLength(3);
  expect(all).toMatchObject(running.map(() => ({ state: "running", desired: "running" })));
  return [...all.map(({ id }) => id).toSorted(), ...running];
}

function pids(): Promise<readonly string[]> {
  const script = "systemctl show --value -p MainPID orch";
  return Promise.all(lab.servers.map((machine) => machine.sh(script)));
}

async function phaseOf(machine: Server): Promise<string> {
  const path = `/v1/nodes/${machine.name}/upgrade`;
  return (await machine.get<NodeUpgradeView>(path).catch(() => null))?.phase ?? "away";
}

function newClient(): Client {
  // The client resolves links, and that of `Server.path` would lead it to the real machine.
  const sockets = lab.servers.map(({ folder }) => join(folder, "disk", NODE_SOCKET));
  return new Client({
    endpoints: sockets.map((path) => parseHost(`unix://${path}`, null)),
    timeoutMs: 30_000,
    onConnected: () => undefined,
  });
}

/** Reads and writes through a client that knows all nodes, and fetches a page through each node. */
async function underRequests(title: string, work: () => Promise<void>): Promise<void> {
  const targets = lab.servers.map(({ host }) => `http://${host}:8080/`);
  const traffic = new Traffic(lab.laptop, { targets, everyMs: 50, timeoutMs: 5_000 });
  const client = newClient();
  const api = { sent: 0, failed: [] as unknown[], slowestMs: 0 };
  const ended = new AbortController();
  const asking = (async () => {
    while (!ended.signal.aborted) {
      const beganMs = performance.now();
      const request =
        api.sent++ % 2 === 0
          ? client.get("/v1/jobs")
          : client.write("POST /v1/nodes/{id}/labels", {
              id: "s1",
              body: { labels: { count: `${api.sent}` } },
            });
      await request.catch((error: unknown) => api.failed.push(error));
      api.slowestMs = Math.max(api.slowestMs, Math.round(performance.now() - beganMs));
      await delay(REQUEST_PAUSE_MS);
    }
  })();
  const beganMs = performance.now();
  try {
    await work();
  } finally {
    ended.abort();
    await Promise.all([asking, traffic.stop()]);
    await client.close();
  }
  const failed = traffic.samples.filter(({ isOk }) => !isOk);
  process.stdout.write(
    `${title}: ${Math.round((performance.now() - beganMs) / 1_000)} s; ${api.failed.length} of ${api.sent} API requests failed (slowest ${api.slowestMs} ms); ${failed.length} of ${traffic.samples.length} requests to the service failed\n`,
  );
  expect(Math.min(api.sent, traffic.samples.length)).toBeGreaterThan(20);
  expect([...api.failed, ...failed]).toEqual([]);
  expect(await tasks()).toEqual(containers);
}

/**
 * Tells for each node whether it was the manager just before it left the build `old`. On a busy
 * machine, an election can move the manager at any time.
 */
async function managersAtTheirTurn(work: Promise<unknown>): Promise<Map<string, boolean>> {
  const client = newClient();
  const nodes = await client.get("/v1/nodes");
  const wasManager = new Map<string, boolean>();
  const ended = work.then(() => "ended");
  while ((await Promise.race([ended, delay(PATIENCE.interval)])) !== "ended") {
    const { manager } = await client.get("/v1/cluster");
    const looks = nodes.map(async ({ id, name }) => {
      const view = await client.get("/v1/nodes/{id}/upgrade", { id }, LOOK_MS).catch(() => null);
      if (view?.running === versionOf("old") && !isBusy(view.phase))
        wasManager.set(name, manager === id);
    });
    await Promise.all(looks);
  }
  await client.close();
  return wasManager;
}

async function give(machine: Server, builds: readonly string[]): Promise<void> {
  const patterns = builds.map((build) => `${build}.{deb,tar.gz}`);
  for (const file of globSync(patterns, { cwd: lab.folder }))
    await machine.put(join(lab.folder, file));
}

beforeAll(async () => {
  const options = { cwd: lab.folder, env: { ...process.env, FAULT } };
  const [released] = await Promise.all([
    releasePackages(RELEASE, ARCHITECTURE),
    promisify(execFile)("sh", ["-ec", BUILDS_SCRIPT, "sh", packagesFor(ARCHITECTURE)], options),
    ...lab.servers.flatMap((machine) => [installOverlayTools(machine), addImage(machine)]),
  ]);
  await Promise.all([
    give(one, ["old", "faulty"]),
    give(two, ["old", "new", "faulty", "ancient", "foreign", "damaged"]),
    give(three, ["old"]),
    one.put(join(released, "released.deb")),
    three.put(join(released, "released.tar.gz")),
  ]);
  const folder = versionFolder(release, "0".repeat(12));
  await Promise.all([
    one.sh("dpkg --install released.deb; orch node init --service"),
    two.sh(`mkdir /opt/orch; tar -xf old.tar.gz -C /opt/orch --strip-components 1
      ln -s /opt/orch/bin/orch /usr/local/bin/orch`),
    three
      .sh(`sh -s /root/released.tar.gz ${folder}`, UNPACK_SCRIPT)
      .then(() => three.sh(`sh -s ${folder}`, SWITCH_SCRIPT)),
  ]);
  releasedVersion = await installedVersion(one);
  const { token } = await one.get<{ token: string }>("/v1/nodes/token");
  const joining = `ORCH_JOIN_TOKEN=${token} orch node join ${one.host} --service`;
  await Promise.all([two.sh(joining), three.sh(joining)]);
}, SLOW.timeout);

test("the three nodes vote, and serve a job", SLOW, async () => {
  const voters = async (): Promise<unknown> => (await one.get<ClusterView>("/v1/cluster")).voters;
  await expect.poll(voters, PATIENCE).toHaveLength(3);
  const web = server(null, { ports: ["8080:80"], deploy: { replicas: 3 } });
  await runJob(one, "shop", { services: { web } });
  for (const { host } of lab.servers)
    await expect
      .poll(() => lab.laptop.sh(`curl -sSf -m 3 ${host}:8080`), PATIENCE)
      .toContain("shop.web");
  await expect.poll(async () => (containers = await tasks()), PATIENCE).toHaveLength(6);
});

test("an upgrade from a release fails no request", SLOW, async () => {
  await expectBuilds(RELEASE, "old", RELEASE);
  await underRequests("An upgrade from a release", async () => {
    const { code, stderr } = await upgrade(two, "old");
    expect(stderr).toContain("Run `orch cluster finalize`.");
    expect(code).toBe(0);
  });
  await expectBuilds("old", "old", "old");
  await one.sh("orch cluster finalize --yes");
});

test("a package that does not start goes back, and no task restarts", SLOW, async () => {
  await underRequests("A package that does not start", async () => {
    const { code, stderr } = await upgrade(two, "faulty");
    expect(stderr).toMatch(/Node s[12] went back to \S+old/);
    expect(stderr).toMatch(/Error: This build does not start[^]*status=1\/FAILURE/);
    expect(stderr).not.toContain("remains running");
    expect(stderr).toContain("No other node was changed");
    expect(code).toBe(1);
  });
  await expectBuilds("old", "old", "old");
});

test("an upgrade fails no request, and takes the manager last", SLOW, async () => {
  await one.sh("orch cluster transfer s2");
  await underRequests("An upgrade of three nodes", async () => {
    const upgrading = upgrade(two, "new");
    const wasManager = await managersAtTheirTurn(upgrading);
    const { code, stderr } = await upgrading;
    const order = stderr.match(/^s\d(?=: runs)/gm) ?? [];
    const wereManagers = order.map((name) => wasManager.get(name));
    expect({ wereManagers, stderr }).toMatchObject({
      wereManagers: [false, false, expect.any(Boolean)],
    });
    expect(stderr).toContain(`Every node runs orch ${release}+new.`);
    expect(code).toBe(0);
  });
  await expectBuilds("new", "new", "new");
  const before = await pids();
  expect(await upgrade(two, "new")).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("already"),
  });
  expect(await pids()).toEqual(before);
});

test("what cannot work is refused before any node is touched", SLOW, async () => {
  const before = await pids();
  await refusal("damaged.deb old.tar.gz", /damaged.deb is damaged/);
  await refusal("foreign.deb foreign.tar.gz", /need a .deb for \w+ \(s1\) and a .tar.gz for/);
  await refusal("old.deb", /need a .tar.gz for \w+ \(s2 and s3\)/);
  await refusal("new.deb old.tar.gz", /different builds/);
  const tooOld = new RegExp(`s1, s2 and s3: The node's data has format ${DATA_FORMAT}`);
  await refusal("ancient.deb ancient.tar.gz", tooOld);
  await three.sh("mount -t tmpfs -o size=100m tmpfs /var/lib/orch-upgrade");
  await refusal("old.deb old.tar.gz", /s3: The disk of \S+ has \d+ MB free/);
  await three.sh("umount /var/lib/orch-upgrade");
  expect(await pids()).toEqual(before);
  await expectBuilds("new", "new", "new");
});

test("a Debian package that hangs goes back, although the command is killed", SLOW, async () => {
  await one.sh("orch cluster transfer s3; printf hang >/opt/fault");
  await underRequests("A package that hangs", async () => {
    await two.sh(`systemd-run --unit=cli ${command("faulty", "--start-timeout 5s")}`);
    await expect.poll(() => phaseOf(one), PATIENCE).toMatch(/installing|away/);
    await two.sh("systemctl kill --signal=KILL cli");
    await expect.poll(() => phaseOf(one), PATIENCE).toBe("went-back");
  });
  await expectBuilds("new", "new", "new");
});

test(
  "a second voter cannot begin meanwhile, and upgraded nodes stay when a later one fails",
  SLOW,
  async () => {
    await one.sh("orch cluster transfer s1");
    await two.sh("printf work >/opt/fault");
    const client = newClient();
    const file = { kind: "package", name: `orch-archive-${ARCHITECTURE}` } as const;
    const artifact = await sendFile(
      client,
      { ...file, path: join(lab.folder, "faulty.tar.gz") },
      () => {},
    );
    const first = upgrade(one, "faulty");
    await expect.poll(() => phaseOf(two), PATIENCE).toBe("starting");
    // This is what a second command sends if it has made its plan at the same time.
    const order = {
      step: "install",
      artifact,
      version: `${release}+faulty`,
      startMs: 40_000,
    } as const;
    const answer = await client
      .ask("/v1/nodes/{id}/upgrade", { id: "s3", body: order })
      .catch(String);
    await client.close();
    expect(answer).toContain("Node s2 is being upgraded right now");
    const { code, stderr } = await first;
    expect(stderr).toContain(`Version ${release}+faulty stays on s2`);
    expect(code).toBe(1);
    await expectBuilds("new", "faulty", "new");
  },
);

test("a reboot in the middle goes back, and the command then continues", SLOW, async () => {
  await one.sh("orch cluster transfer s2");
  const interrupted = upgrade(three, "old");
  await expect.poll(() => phaseOf(one), PATIENCE).toBe("starting");
  await one.powerOff();
  await one.powerOn();
  const { stderr: said } = await interrupted;
  expect(said).toMatch(/Node s1 went back to \S+new\. The upgrade to \S+ was interrupted/);
  await expectBuilds("new", "faulty", "new");

  await three.sh("systemctl mask orch-upgrade");
  const both = await Promise.all([upgrade(one, "old"), upgrade(two, "old")]);
  expect(both.map(({ stderr }) => stderr).join("")).toMatch(
    /2 of 3 nodes run .*\nNode s3 cannot upgrade itself, because .* masked .*\n .*tar -xf .*systemctl restart orch/,
  );
  await three.sh("systemctl unmask orch-upgrade");
  expect(await upgrade(three, "old")).toMatchObject({ code: 0 });
  await expectBuilds("old", "old", "old");
  expect(await three.sh("ls /opt/orch/versions | wc -l; ls /var/lib/orch-upgrade")).toBe(
    "2\nattempt.json",
  );
});
