import { execFile } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { beforeAll, beforeEach, expect, test } from "vitest";
import { sendFile } from "../../cli/artifacts/send.ts";
import { Client } from "../../cli/client/client.ts";
import { parseHost } from "../../cli/client/endpoint.ts";
import type { ClusterView } from "../../contract/cluster.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { NodeUpgradeView } from "../../contract/upgrade.ts";
import { DATA_FORMAT } from "../../lib/data-format.ts";
import { releaseNumber } from "../../runtime/installation.ts";
import { SWITCH_SCRIPT, UNPACK_SCRIPT, versionFolder } from "../../runtime/layout.ts";
import type { Machine } from "../fixtures/machine.ts";
import { server } from "../fixtures/machine-image.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { Traffic } from "../fixtures/traffic.ts";
import { need } from "../needs/need.ts";

/*
 * Runs `orch cluster upgrade` on three installed nodes: m1 has the Debian package, m2 an archive in
 * /opt/orch itself, and m3 one in a folder of its own. The tests run in order.
 */

const CHECKOUT = join(import.meta.dirname, "../..");
const ARCHITECTURE = process.arch === "x64" ? "amd64" : process.arch;
const SLOW = { timeout: 600_000 };
const PATIENCE = { timeout: 180_000, interval: 250 };
const REQUEST_PAUSE_MS = 50;
const ENVIRONMENT = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; unset NODE_COMPILE_CACHE";

// The machines share the packages of this one, and orch's Debian package depends on kmod.
need("kmod");
const machines = testMachines(3);
const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];
const store = machines.client.folder;
const release = releaseNumber();
let containers: readonly string[] = [];

/** The build `faulty` does what /opt/fault says, and ends at its start if there is no such file. */
const FAULT = `if (process.argv.includes("start")) {
  const fs = process.getBuiltinModule("fs");
  if (!fs.existsSync("/opt/fault")) throw new Error("This build does not start");
  if (fs.readFileSync("/opt/fault", "utf8") === "hang") {
    process.on("SIGUSR2", () => {}).on("SIGTERM", () => {});
    await new Promise(() => setInterval(() => {}, 1000));
  }
}`;

/** Makes builds with the same release number from the real packages. */
const BUILDS_SCRIPT = `
  npm --prefix '${CHECKOUT}' run package -- --arch ${ARCHITECTURE} --out "$PWD/out"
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
  # From here on, a node tells its manager that it supports a later feature level.
  name new; sed -i -E '/^\\s*orchVersion,$/{n;s/featureLevel: [0-9]+/featureLevel: 9/}' $bundle/node.parts
  deb new; archive new
  name faulty; printf '\\n%s\\n' "$FAULT" | cat - $bundle/node.mjs >edited; mv edited $bundle/node.mjs
  deb faulty; archive faulty
  name ancient; sed -i -E 's/dataFormat: [0-9]+/dataFormat: 2/' $bundle/cli.parts
  deb ancient; archive ancient
  name foreign; head -c 4096 tree/usr/lib/orch/libexec/node >program
  printf '\\${ARCHITECTURE === "amd64" ? "267" : "076"}' | dd of=program bs=1 seek=18 conv=notrunc
  mv program tree/usr/lib/orch/libexec/node; deb foreign; archive foreign
  cp new.deb damaged.deb; printf damage | dd of=damaged.deb bs=1 seek=9000000 conv=notrunc`;

/** Gives a machine its own system folders, which survive a loss of power, and a systemctl. */
const SYSTEM_SCRIPT = `
  for folder in /usr /var/lib; do
    mkdir -p layers$folder/upper layers$folder/work
    mount -t overlay overlay $folder \\
      -o lowerdir=$folder,upperdir=$HOME/layers$folder/upper,workdir=$HOME/layers$folder/work
  done
  for folder in /opt /etc/systemd/system /var/cache /var/log; do
    mkdir -p layers$folder
    mount --bind layers$folder $folder
  done
  mkdir -p /run/systemd/system /run/cache
  rm -f /usr/sbin/policy-rc.d /usr/bin/systemctl /usr/bin/journalctl
  cp '${join(CHECKOUT, "test/fixtures/systemctl.sh")}' /usr/bin/systemctl
  printf '#!/bin/sh\\ntail -n 12 /run/systemd/orch.journal\\n' >/usr/bin/journalctl
  chmod +x /usr/bin/journalctl
  systemctl daemon-reload`;

function sh(machine: Machine, script: string): Promise<string> {
  return machine.sh(`${ENVIRONMENT}\n${script}`, "", 300);
}

function command(build: string, flags = ""): string {
  return `${ENVIRONMENT}\nexec orch cluster upgrade ${flags} ${store}/${build}.deb ${store}/${build}.tar.gz`;
}

function upgrade(from: Machine, build: string, flags = ""): Promise<OrchFinished> {
  return from.attempt(command(build, flags), "", 500);
}

async function refusal(files: string, text: RegExp): Promise<void> {
  const script = `${ENVIRONMENT}; cd ${store}; orch cluster upgrade ${files}`;
  expect(await one.attempt(script, "", 300)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(text),
  });
}

/** The build that runs and the build that is installed, for each machine. */
async function expectBuilds(...builds: readonly string[]): Promise<void> {
  const nodes = await one.get<NodeView[]>("/v1/nodes");
  for (const [at, machine] of machines.all.entries()) {
    const build = builds[at];
    const node = nodes.find(({ name }) => name === machine.name);
    expect(node).toMatchObject({ status: "ready", version: `${release}+${build}` });
    expect(JSON.parse(await sh(machine, "orch version --json"))).toMatchObject({ build });
    await sh(machine, "test ! -e /etc/systemd/system/orch-upgrade.service");
  }
  const known = await sh(one, "dpkg-query --show --showformat='${Status} ${Version}' orch");
  expect(known).toBe(`install ok installed ${release}+${builds[0]}`);
}

/** Every task that there has been, and the process of each container. */
async function tasks(): Promise<readonly string[]> {
  const running = await machines.containers("shop.web", 3);
  const all = await one.get<TaskView[]>("/v1/tasks?all=true");
  return [...all.map(({ id }) => id).toSorted(), ...running.map(({ id, pid }) => `${id} ${pid}`)];
}

function pids(): Promise<readonly string[]> {
  return Promise.all(machines.all.map((machine) => sh(machine, "cat /run/systemd/orch.pid")));
}

async function phaseOf(machine: Machine): Promise<string> {
  const path = `/v1/nodes/${machine.name}/upgrade`;
  return (await machine.get<NodeUpgradeView>(path).catch(() => null))?.phase ?? "away";
}

function newClient(): Client {
  return new Client({
    endpoints: machines.all.map(({ folder }) => parseHost(`unix://${folder}/orch/orch.sock`, null)),
    timeoutMs: 30_000,
    onConnected: () => undefined,
  });
}

/** Reads and writes through a client that knows all nodes, and fetches a page through each node. */
async function underRequests(title: string, work: () => Promise<void>): Promise<void> {
  const targets = machines.all.map(({ host }) => `http://${host}:8080/`);
  const traffic = new Traffic(machines.client, { targets, everyMs: 50, timeoutMs: 5_000 });
  const client = newClient();
  const api = { sent: 0, failed: [] as unknown[], slowestMs: 0 };
  const ended = new AbortController();
  const asking = (async () => {
    while (!ended.signal.aborted) {
      const beganMs = performance.now();
      const request =
        api.sent++ % 2 === 0
          ? client.get("/v1/jobs")
          : client.write("POST", "/v1/nodes/m1/labels", { labels: { count: `${api.sent}` } });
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

beforeEach(({ onTestFailed }) =>
  onTestFailed(async () => {
    for (const machine of machines.all.filter(({ isOn }) => isOn))
      process.stderr.write(`${await machine.sh("hostname; tail -n 25 /run/systemd/*.journal")}\n`);
  }),
);

beforeAll(async () => {
  const options = { cwd: store, env: { ...process.env, FAULT } };
  await Promise.all([machines.start(), promisify(execFile)("sh", ["-ec", BUILDS_SCRIPT], options)]);
  await Promise.all(machines.all.map((machine) => sh(machine, SYSTEM_SCRIPT)));
  const folder = versionFolder(release, "0".repeat(12));
  await Promise.all([
    sh(one, `dpkg --install ${store}/old.deb; orch node init --service`),
    sh(
      two,
      `mkdir /opt/orch; tar -xf ${store}/old.tar.gz -C /opt/orch --strip-components 1
      ln -s /opt/orch/bin/orch /usr/local/bin/orch`,
    ),
    three
      .sh(`sh -s ${store}/old.tar.gz ${folder}`, UNPACK_SCRIPT)
      .then(() => three.sh(`sh -s ${folder}`, SWITCH_SCRIPT)),
  ]);
  const { token } = await one.get<{ token: string }>("/v1/nodes/token");
  const joining = `ORCH_JOIN_TOKEN=${token} orch node join ${one.host} --service`;
  await Promise.all([sh(two, joining), sh(three, joining)]);
}, SLOW.timeout);

test("the three nodes vote, and serve a job", SLOW, async () => {
  const voters = async (): Promise<unknown> => (await one.get<ClusterView>("/v1/cluster")).voters;
  await expect.poll(voters, PATIENCE).toHaveLength(3);
  const web = server(null, { ports: ["8080:80"], deploy: { replicas: 3 } });
  await one.run("shop", { services: { web } });
  for (const { host } of machines.all)
    await expect
      .poll(() => machines.client.fetch(`${host}:8080`).catch(String), PATIENCE)
      .toContain("shop.web");
  containers = await tasks();
});

test("what cannot work is refused before any node is touched", SLOW, async () => {
  const before = await pids();
  await refusal("damaged.deb new.tar.gz", /damaged.deb is damaged/);
  await refusal("foreign.deb foreign.tar.gz", /need a .deb for \w+ \(m1\) and a .tar.gz for/);
  await refusal("new.deb", /need a .tar.gz for \w+ \(m2 and m3\)/);
  await refusal("new.deb old.tar.gz", /different builds/);
  const tooOld = new RegExp(`m1, m2 and m3: The node's data has format ${DATA_FORMAT}`);
  await refusal("ancient.deb ancient.tar.gz", tooOld);
  await sh(three, "mount -t tmpfs -o size=100m tmpfs /var/lib/orch-upgrade");
  await refusal("new.deb new.tar.gz", /m3: The disk of \S+ has \d+ MB free/);
  await sh(three, "umount /var/lib/orch-upgrade");
  expect(await pids()).toEqual(before);
  await expectBuilds("old", "old", "old");
});

test("a package that does not start goes back, and no task restarts", SLOW, async () => {
  await sh(one, "orch cluster transfer m1");
  await underRequests("A package that does not start", async () => {
    const { code, stderr } = await upgrade(two, "faulty");
    expect(stderr).toContain(`Node m2 went back to ${release}+old`);
    expect(stderr).toContain("This build does not start");
    expect(stderr).toContain("No other node was changed");
    expect(code).toBe(1);
  });
  await expectBuilds("old", "old", "old");
});

test("a Debian package that hangs goes back, although the command is killed", SLOW, async () => {
  await sh(one, "orch cluster transfer m3; printf hang >/opt/fault");
  await underRequests("A package that hangs", async () => {
    await two.daemon("cli", `sh -c '${command("faulty", "--start-timeout 5s")}'`);
    await expect.poll(() => phaseOf(one), PATIENCE).toMatch(/installing|away/);
    await two.end("cli", "KILL");
    await expect.poll(() => phaseOf(one), PATIENCE).toBe("went-back");
  });
  await expectBuilds("old", "old", "old");
});

test("an upgrade under requests fails none, and takes the manager last", SLOW, async () => {
  await sh(one, "orch cluster transfer m1");
  await underRequests("An upgrade of three nodes", async () => {
    const { code, stderr } = await upgrade(one, "new");
    expect(stderr.match(/^m\d(?=: runs)/gm) ?? stderr).toEqual(["m2", "m3", "m1"]);
    expect(stderr).toContain(`Every node runs orch ${release}+new.`);
    expect(stderr).toContain("Run `orch cluster finalize`.");
    expect(code).toBe(0);
  });
  await expectBuilds("new", "new", "new");
  const before = await pids();
  expect(await upgrade(one, "new")).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("already"),
  });
  expect(await pids()).toEqual(before);
});

test(
  "a second voter cannot begin meanwhile, and upgraded nodes stay when a later one fails",
  SLOW,
  async () => {
    await sh(one, "orch cluster transfer m1");
    await sh(two, "printf work >/opt/fault");
    const client = newClient();
    const file = { kind: "package", name: `orch-archive-${ARCHITECTURE}` } as const;
    const artifact = await sendFile(client, { ...file, path: `${store}/faulty.tar.gz` }, () => {});
    const first = upgrade(one, "faulty");
    await expect.poll(() => phaseOf(two), PATIENCE).toBe("starting");
    // This is what a second command sends if it has made its plan at the same time.
    const order = { step: "install", artifact, version: `${release}+faulty`, startMs: 40_000 };
    const answer = await client.ask("/v1/nodes/m3/upgrade", order).catch(String);
    await client.close();
    expect(answer).toContain("Node m2 is being upgraded right now");
    const { code, stderr } = await first;
    expect(stderr).toContain(`Version ${release}+faulty stays on m2`);
    expect(code).toBe(1);
    await expectBuilds("new", "faulty", "new");
  },
);

test("a reboot in the middle goes back, and the command then continues", SLOW, async () => {
  await sh(one, "orch cluster transfer m2");
  const child = three.spawn(command("old"), 500);
  const ended = once(child, "exit");
  let said = "";
  child.stderr.on("data", (data: Buffer) => (said += data.toString()));
  await expect.poll(() => phaseOf(one), PATIENCE).toBe("starting");
  await one.powerOff();
  await one.powerOn();
  await sh(one, SYSTEM_SCRIPT);
  await one.startEngine();
  await sh(one, "for unit in $(ls /etc/systemd/system/*.wants); do systemctl start $unit; done");
  await ended;
  expect(said).toMatch(/Node m1 went back to \S+new\. The upgrade to \S+ was interrupted/);
  await expectBuilds("new", "faulty", "new");

  await sh(three, "ln -s /dev/null /etc/systemd/system/orch-upgrade.service");
  const both = await Promise.all([upgrade(one, "old"), upgrade(two, "old")]);
  expect(both.map(({ stderr }) => stderr).join("")).toMatch(
    /2 of 3 nodes run .*\nNode m3 cannot upgrade itself, because .* masked .*\n .*tar -xf .*systemctl restart orch/,
  );
  await sh(three, "rm /etc/systemd/system/orch-upgrade.service");
  expect(await upgrade(three, "old")).toMatchObject({ code: 0 });
  await expectBuilds("old", "old", "old");
  expect(await sh(three, "ls /opt/orch/versions | wc -l; ls /var/lib/orch-upgrade")).toBe(
    "2\nattempt.json",
  );
});
