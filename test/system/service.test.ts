import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { LOCAL_UNIT, PACKAGED_UNIT } from "../../node/service/systemd.ts";
import { unitText } from "../../node/service/unit.ts";
import { launcherFile } from "../../runtime/installation.ts";
import { COMPILE_CACHE } from "../fixtures/compile-cache.ts";
import type { Machine } from "../fixtures/machine.ts";
import { on, server } from "../fixtures/machine-image.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { testMachines } from "../fixtures/test-machines.ts";

/* The life of two machines, from `--service` to `orch node uninstall`. The tests run in order. */

const machines = testMachines(2);
const [one, two] = [machines.at(1), machines.at(2)];
const READY = "orch runs as a service";
const EXIT = "until [ -s /run/systemd/orch.exit ]; do sleep 0.1; done; cat /run/systemd/orch.exit";
const JOB = {
  services: {
    web: server(one, {
      ports: ["8080:80"],
      volumes: ["data:/data", "/anonymous"],
      "x-orch": { docker_api: "swarm" },
    }),
    plain: { command: ["sleep", "3600"], deploy: on(one) },
  },
  volumes: { data: {} },
};
/** Everything that a node may add to a machine, except for its data folder. */
const SURVEY = `
  nft list tables | grep -v '^table ip ' || true
  iptables -S; iptables -t nat -S; ip rule; ip route; ip -brief link | cut -d' ' -f1
  docker network ls --format '{{.Name}}'; docker ps -aq
  ls -A /run | grep '^orch-' || true; find /run/orch /run/wireguard /etc/systemd/system ! -type d || true
  for each in /proc/[0-9]*; do readlink $each/exe || true; done | grep -E 'node|wireguard|sleep|busybox' || true`;
const fresh = new Map<Machine, string>();

function attempt(machine: Machine, script: string): Promise<OrchFinished> {
  return machine.attempt(`PATH=/run/bin:$PATH\n${script}`);
}

async function sh(machine: Machine, script: string): Promise<string> {
  const { code, stdout, stderr } = await attempt(machine, script);
  const journal = await machine.sh("cat /run/systemd/orch.journal || true");
  expect(code, `${script}\n${stdout}${stderr}${journal}`).toBe(0);
  return `${stdout}${stderr}`.trim();
}

function unitState(machine: Machine): Promise<string> {
  return sh(machine, "systemctl show");
}

async function addSystemctl(machine: Machine): Promise<void> {
  await machine.sh(`
    mkdir -p /run/systemd /run/bin /run/cache
    for folder in /etc/systemd/system /usr/lib/systemd/system /var/cache; do
      mkdir -p $folder
      mount -t tmpfs tmpfs $folder
    done
    ln -s '${COMPILE_CACHE}' /run/cache/orch
    ln -s '${join(import.meta.dirname, "../fixtures/systemctl.sh")}' /run/bin/systemctl`);
}

beforeAll(async () => {
  await machines.start();
  await Promise.all(machines.all.map(addSystemctl));
  for (const machine of machines.all) fresh.set(machine, await machine.sh(SURVEY));
}, 120_000);

test("--service refuses what cannot work, before it creates anything", async () => {
  const refusal = async (script: string, code: number, text: string): Promise<void> => {
    expect(await attempt(one, script)).toMatchObject({
      code,
      stderr: expect.stringContaining(text),
    });
    await one.sh("test ! -e orch -a ! -e orch.log");
  };
  await refusal("orch node join m2 --service", 64, "needs systemd");
  for (const machine of machines.all) await machine.sh("mkdir /run/systemd/system");
  await refusal("orch node init --service --detach", 64, "--detach");
  await one.sh(`cat >${LOCAL_UNIT}`, unitText({ launcher: "/bin/orch", dataDir: "/srv/other" }));
  await refusal("orch node init --service", 1, "belongs to the data folder /srv/other");
  await refusal("orch node uninstall", 1, "--data-dir /srv/other");
  await one.sh(`rm ${LOCAL_UNIT}`);
});

test("a machine with systemd gets a hint, unless systemd itself runs the node", async () => {
  const script = "mount -t tmpfs tmpfs /var/lib; orch node join m1 --data-dir /var/lib/orch";
  const hintWith = async (variables: string): Promise<boolean> => {
    const ended = await attempt(
      two,
      `ORCH_JOIN_TOKEN=wrong ORCH_NO_OVERLAY=true ${variables} unshare -m sh -ec '${script}'`,
    );
    expect(ended.code, `${ended.stdout}${ended.stderr}`).toBe(77);
    return ended.stderr.includes("--service");
  };
  // One after the other, because each of them tries whether the node's port is free.
  expect(await hintWith("")).toBe(true);
  expect(await hintWith("ORCH_UNDER_SYSTEMD=true")).toBe(false);
});

test("init --service founds a cluster with the given settings, and can be repeated", async () => {
  await one.sh("ln -s docker.sock '/run/my 100%.sock'");
  const init =
    "DOCKER_HOST='unix:///run/my 100%.sock' ORCH_DATACENTER=cellar orch node init --service --label a=b";
  const output = await sh(one, init);
  expect(output).toContain("join token:");
  expect(output).toContain(READY);
  const state = await unitState(one);
  expect(state).toMatch(/=enabled\n.*=active\n/);
  expect(await sh(one, init)).toContain(READY);
  expect(await unitState(one)).toBe(state);
  await sh(one, "DOCKER_CONFIG=/run/logins orch node start --service");
  expect(await one.sh("cat /run/systemd/orch.journal")).toContain("Stopping: SIGUSR2");
  await sh(one, "systemctl stop; DOCKER_HOST=unix:///run/other.sock orch node start");
  const environment = await one.sh("tr '\\0' '\\n' </proc/$(cat /run/systemd/orch.pid)/environ");
  expect(environment).toContain("DOCKER_HOST=unix:///run/my 100%.sock");
  expect(await one.get("/v1/nodes/m1")).toMatchObject({ datacenter: "cellar", labels: { a: "b" } });
});

test("a join that fails leaves no unit, and one that works uses the package's unit", async () => {
  const { token } = await one.get<{ token: string }>("/v1/nodes/token");
  await two.sh("cat >token", token);
  const failed = await attempt(two, `orch node join ${one.host}:1 --service --token-file token`);
  expect(failed).toMatchObject({ code: 69, stderr: expect.stringContaining("Cannot reach") });
  expect(await two.sh(SURVEY)).toBe(fresh.get(two));
  const packaged = unitText({ launcher: launcherFile(), dataDir: join(two.folder, "orch") });
  await two.sh(`cat >${PACKAGED_UNIT}`, packaged);
  expect(await sh(two, `orch node join ${one.host} --service --token-file token`)).toContain(READY);
  await two.sh(`test ! -e ${LOCAL_UNIT}`);
  const places = "/etc/systemd/system /run/systemd /proc/$(cat /run/systemd/orch.pid)/environ";
  for (const machine of machines.all)
    expect(await machine.attempt(`grep -rlF -f - ${places}`, token)).toMatchObject({
      stdout: "",
      code: 1,
    });
});

test("a repeated join restarts the service only if its node has no manager", async () => {
  const again = `orch node join ${one.host} --token-file token`;
  const state = await unitState(two);
  expect(await sh(two, `${again} --service`)).toContain(READY);
  expect(await unitState(two)).toBe(state);
  await sh(one, "orch node stop");
  await sh(two, "systemctl stop; systemctl start");
  await expect.poll(() => two.get("/debug/raft")).toMatchObject({ manager: null });
  await sh(one, "orch node start --listen 0.0.0.0:7500 --no-discovery");
  expect(await sh(two, again.replace(one.host, `${one.host}:7500`))).toContain(READY);
  expect(await unitState(two)).toMatch(/=enabled\n.*=active\n/);
});

test("start --service takes over from --detach and a handwritten unit, and touches no task", async () => {
  await one.run("shop", JOB);
  const tasks = "docker ps -q; cat orch/runtime/tasks/*/run";
  const before = await one.sh(tasks);
  expect(await sh(one, "orch node stop")).toContain("starts again at the next boot");
  await sh(
    one,
    `systemctl disable; printf '[Service]\\nExecStart=/bin/orch node start --data-dir=%s\\n' "$HOME/orch" >${LOCAL_UNIT}`,
  );
  await sh(one, "orch node start --no-service --detach");
  const output = await sh(one, "orch node start --service");
  expect(output).toContain("which ran the node without systemd");
  await one.sh(`grep /bin/orch ${LOCAL_UNIT}.old; rm ${LOCAL_UNIT}.old`);
  expect(await one.sh(tasks)).toBe(before);
});

test("a member must leave before it is uninstalled, and its unit then does not loop", async () => {
  const refused = await attempt(two, "orch node uninstall --delete-data");
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining("orch node leave") });
  expect(await sh(two, `orch node leave -q >/dev/null; ${EXIT}`)).toBe("0");
  expect(await sh(two, `systemctl start; ${EXIT}`)).toBe("77");
});

test("a machine that has left can create a cluster, and its doctor knows the service", async () => {
  const fixes = async (): Promise<string[]> =>
    (await attempt(two, "orch doctor")).stdout.match(/orch node (start|rejoin)( --detach)?/g) ?? [];
  expect(await fixes()).toEqual(["orch node rejoin"]);
  expect(await sh(two, "orch node init --service")).toContain("founded cluster");
  expect(await sh(two, "orch node ls -q | wc -l; orch job ls -q")).toBe("1");
  await sh(two, "orch node stop");
  expect(await fixes()).toEqual(["orch node start"]);
  await sh(two, "orch node start");
});

test("uninstall leaves nothing but the data folder", async () => {
  await sh(two, "orch node uninstall; test -e orch/identity.key");
  expect(await two.sh(SURVEY)).toBe(fresh.get(two));
  await sh(two, "orch node uninstall --delete-data; test ! -e orch");
  expect(await sh(two, `systemctl start; ${EXIT}`)).toBe("78");
});

test("uninstall ends tasks only with --force, also with a damaged folder, and keeps volumes", async () => {
  // This task starts only now, because it must stop if a slow restart outlasts its lease.
  const leased = server(one, { "x-orch": { partition: "at-most-one" } });
  await one.run("once", { services: { leased } });
  const refused = await attempt(one, "orch node uninstall");
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining("3 tasks still run") });
  const volumes = await one.sh("docker volume ls -q");
  expect(volumes.split("\n")).toHaveLength(2);
  const programs = await one.sh("cat /proc/[0-9]*/cmdline || true");
  for (const helper of ["agent", "relay", "watchdog"]) expect(programs).toContain(helper);
  await one.sh(
    "kill -9 $(cat /run/systemd/orch.pid); cd orch; rm -r log overlay runtime format.json",
  );
  await sh(one, "orch node uninstall --force");
  expect(await one.sh(SURVEY)).toBe(fresh.get(one));
  expect(await one.sh("docker volume ls -q")).toBe(volumes);
  await sh(one, "orch node uninstall --delete-data; test ! -e orch -a ! -e orch.log");
  const again = await sh(
    one,
    "touch orch.log; orch node uninstall --delete-data; test -e orch.log",
  );
  expect(again).toContain("No node was found in");
  const foreign = await attempt(one, "orch node uninstall --delete-data --force --data-dir docker");
  expect(foreign).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("is not the data folder"),
  });
});
