import { beforeAll, expect, test } from "vitest";
import { LOCAL_UNIT, PACKAGED_UNIT } from "../../node/host/systemd/systemd.ts";
import { ROOT_DATA_DIR, unitText } from "../../node/host/systemd/unit.ts";
import { on, server } from "../fixtures/machine-image.ts";
import { installOrch, packCheckout } from "../fixtures/servers/orch.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { addImage, installOverlayTools, runJob } from "../fixtures/servers/tasks.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";

/* The life of two machines, from `--service` to `orch node uninstall`. The tests run in order. */

const lab = await testLab({ servers: 2 });
const [one, two] = [lab.server(1), lab.server(2)];
const READY = "orch runs as a service";
const PID = "$(systemctl show --value -p MainPID orch)";
const JOURNAL = "journalctl --sync; journalctl --unit orch";
/** Prints the node's exit code, and how often systemd has started it again. */
const EXIT = `until systemctl is-active orch | grep -qxE 'inactive|failed'; do sleep 0.1; done
  for name in ExecMainStatus NRestarts; do systemctl show --value -p $name orch; done`;
const NO_DATA = `test ! -e ${ROOT_DATA_DIR} -a ! -e ${ROOT_DATA_DIR}.log`;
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
const fresh = new Map<Server, string>();

/** Like `Server.sh`, but returns stderr too. */
async function sh(machine: Server, script: string): Promise<string> {
  const { code, stdout, stderr } = await machine.attempt(script);
  expect(code, `${script}\n${stdout}${stderr}`).toBe(0);
  return `${stdout}${stderr}`.trim();
}

function unitState(machine: Server): Promise<string> {
  return machine.sh(`systemctl is-enabled orch; systemctl is-active orch; echo ${PID}`);
}

beforeAll(async () => {
  const packed = packCheckout(lab.folder);
  await Promise.all([
    addImage(one),
    ...lab.servers.map(installOverlayTools),
    ...lab.servers.map(async (machine) => installOrch(machine, await packed)),
  ]);
  for (const machine of lab.servers) fresh.set(machine, await machine.sh(SURVEY));
}, 400_000);

test("--service refuses what cannot work, before it creates anything", async () => {
  const refusal = async (script: string, code: number, text: string): Promise<void> => {
    expect(await one.attempt(script)).toMatchObject({
      code,
      stderr: expect.stringContaining(text),
    });
    await one.sh(NO_DATA);
  };
  const hidden = "mount -t tmpfs tmpfs /run/systemd; orch node join s2 --service";
  await refusal(`unshare --mount sh -ec '${hidden}'`, 64, "needs systemd");
  await refusal("orch node init --service --detach", 64, "--detach");
  await one.sh(`cat >${LOCAL_UNIT}`, unitText({ launcher: "/bin/orch", dataDir: "/srv/other" }));
  await refusal("orch node init --service", 1, "belongs to the data folder /srv/other");
  await refusal("orch node uninstall", 1, "--data-dir /srv/other");
  await one.sh(`rm ${LOCAL_UNIT}`);
});

test("a machine with systemd gets a hint, unless systemd itself runs the node", async () => {
  const join = "mount -t tmpfs tmpfs /var/lib; exec orch node join s1";
  const script = `env ORCH_JOIN_TOKEN=wrong ORCH_NO_OVERLAY=true unshare --mount sh -ec '${join}'`;
  const hintWith = async (prefix: string): Promise<boolean> => {
    const ended = await two.attempt(`${prefix} ${script}`);
    expect(ended.code, `${ended.stdout}${ended.stderr}`).toBe(77);
    return ended.stderr.includes("--service");
  };
  // One after the other, because each of them tries whether the node's port is free.
  expect(await hintWith("")).toBe(true);
  expect(await hintWith("ORCH_UNDER_SYSTEMD=true")).toBe(false);
  expect(await hintWith("systemd-run --quiet --pipe --collect")).toBe(false);
});

test("init --service founds a cluster with the given settings, and can be repeated", async () => {
  await one.sh("ln -s docker.sock '/run/my 100%.sock'");
  const init =
    "DOCKER_HOST='unix:///run/my 100%.sock' ORCH_DATACENTER=cellar orch node init --service --label a=b";
  const output = await sh(one, init);
  expect(output).toContain("join token:");
  expect(output).toContain(READY);
  const state = await unitState(one);
  expect(state).toMatch(/^enabled\nactive\n/);
  expect(await sh(one, init)).toContain(READY);
  expect(await unitState(one)).toBe(state);
  await sh(one, "DOCKER_CONFIG=/run/logins orch node start --service");
  expect(await one.sh(JOURNAL)).toContain("Stopping: SIGUSR2");
  await sh(one, "systemctl stop orch; DOCKER_HOST=unix:///run/other.sock orch node start");
  const environment = await one.sh(`tr '\\0' '\\n' </proc/${PID}/environ`);
  expect(environment).toContain("DOCKER_HOST=unix:///run/my 100%.sock");
  expect(await one.get("/v1/nodes/s1")).toMatchObject({ datacenter: "cellar", labels: { a: "b" } });
});

test("a join that fails leaves no unit, and one that works uses the package's unit", async () => {
  const { token } = await one.get<{ token: string }>("/v1/nodes/token");
  await two.sh("cat >token", token);
  const failed = await two.attempt(`orch node join ${one.host}:1 --service --token-file token`);
  expect(failed).toMatchObject({ code: 69, stderr: expect.stringContaining("Cannot reach") });
  expect(await two.sh(SURVEY)).toBe(fresh.get(two));
  const packaged = unitText({ launcher: "/usr/local/bin/orch", dataDir: ROOT_DATA_DIR });
  await two.sh(`cat >${PACKAGED_UNIT}`, packaged);
  expect(await sh(two, `orch node join ${one.host} --service --token-file token`)).toContain(READY);
  await two.sh(`test ! -e ${LOCAL_UNIT}`);
  const places = `/etc/systemd/system /run/systemd /proc/${PID}/environ`;
  for (const machine of lab.servers) {
    const found = await machine.attempt(`grep -rlF -f - ${places}`, token);
    expect(found).toMatchObject({ stdout: "", code: 1 });
    expect(await machine.sh(JOURNAL)).not.toContain(token);
  }
});

test("a repeated join restarts the service only if its node has no manager", async () => {
  const again = `orch node join ${one.host} --token-file token`;
  const state = await unitState(two);
  expect(await sh(two, `${again} --service`)).toContain(READY);
  expect(await unitState(two)).toBe(state);
  await sh(one, "orch node stop");
  await sh(two, "systemctl stop orch; systemctl start orch");
  await expect.poll(() => two.get("/debug/raft")).toMatchObject({ manager: null });
  await sh(one, "orch node start --listen 0.0.0.0:7500 --no-discovery");
  expect(await sh(two, again.replace(one.host, `${one.host}:7500`))).toContain(READY);
  expect(await unitState(two)).toMatch(/^enabled\nactive\n/);
});

test("start --service takes over from --detach and a handwritten unit, and touches no task", async () => {
  await runJob(one, "shop", JOB);
  const tasks = `docker ps -q; cat ${ROOT_DATA_DIR}/runtime/tasks/*/run`;
  const before = await one.sh(tasks);
  expect(await sh(one, "orch node stop")).toContain("starts again at the next boot");
  await sh(
    one,
    `systemctl disable orch; printf '[Service]\\nExecStart=/bin/orch node start --data-dir=%s\\n' ${ROOT_DATA_DIR} >${LOCAL_UNIT}`,
  );
  await sh(one, "orch node start --no-service --detach");
  const output = await sh(one, "orch node start --service");
  expect(output).toContain("which ran the node without systemd");
  await one.sh(`grep /bin/orch ${LOCAL_UNIT}.old; rm ${LOCAL_UNIT}.old`);
  expect(await one.sh(tasks)).toBe(before);
});

test("the node and its daemons are protected, and no task inherits that", async () => {
  // A test machine may lack the right to go below zero, so the unit begins higher.
  const dropIn = "/run/systemd/system/orch.service.d";
  await one.sh(`mkdir -p ${dropIn}; printf '[Service]\\nOOMScoreAdjust=950\\n' >${dropIn}/oom.conf
    systemctl daemon-reload; orch node stop --for-restart`);
  // A daemon inherits its score from the node that starts it.
  await one.sh("kill -9 $(pgrep -f 'orch-[a]gent') $(pidof wireguard-go); orch node start");
  const standing = (pid: string) =>
    one.sh(`cat /proc/${pid}/oom_score_adj; grep -Em1 '[:,]cpu[:,]|^0::' /proc/${pid}/cgroup`);
  const idle = { command: ["sleep", "3601"], deploy: on(one) };
  await one.sh("orch run -", JSON.stringify({ name: "idle", services: { idle } }));
  expect(await standing(PID)).toMatch(/^50\n.*:\/orch\.service$/);
  expect(await standing("$(pgrep -of 'orch-[a]gent')")).toMatch(/^50\n/);
  expect(await standing("$(pidof -s wireguard-go)")).toMatch(/^50\n/);
  expect(await standing("$(pgrep -xf '.*/sleep 3601' | tail -1)")).toMatch(/^950\n.*:\/orch\/\w+$/);
  expect(await one.sh("orch exec idle.idle cat /proc/self/oom_score_adj")).toBe("950");
  await one.sh(`orch down idle; rm -r ${dropIn}; systemctl daemon-reload`);
});

test("a member must leave before it is uninstalled, and its unit then does not loop", async () => {
  const refused = await two.attempt("orch node uninstall --delete-data");
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining("orch node leave") });
  expect(await sh(two, `orch node leave -q >/dev/null; ${EXIT}`)).toBe("0\n0");
  expect(await sh(two, `systemctl start orch; ${EXIT}`)).toBe("77\n0");
});

test("a machine that has left can create a cluster, and its doctor knows the service", async () => {
  const fixes = async (): Promise<string[]> =>
    (await two.attempt("orch doctor")).stdout.match(/orch node (start|rejoin)( --detach)?/g) ?? [];
  expect(await fixes()).toEqual(["orch node rejoin"]);
  expect(await sh(two, "orch node init --service")).toContain("founded cluster");
  expect(await sh(two, "orch node ls -q | wc -l; orch job ls -q")).toBe("1");
  await sh(two, "orch node stop");
  expect(await fixes()).toEqual(["orch node start"]);
  await sh(two, "orch node start");
});

test("uninstall leaves nothing but the data folder", async () => {
  await sh(two, `orch node uninstall; test -e ${ROOT_DATA_DIR}/identity.key`);
  expect(await two.sh(SURVEY)).toBe(fresh.get(two));
  await sh(two, `orch node uninstall --delete-data; ${NO_DATA}`);
  expect(await sh(two, `systemctl start orch; ${EXIT}`)).toBe("78\n0");
});

test("uninstall ends tasks only with --force, also with a damaged folder, and keeps volumes", async () => {
  // This task starts only now, because it must stop if a slow restart outlasts its lease.
  const leased = server(one, { "x-orch": { partition: "at-most-one" } });
  await runJob(one, "once", { services: { leased } });
  const refused = await one.attempt("orch node uninstall");
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining("3 tasks still run") });
  const volumes = await one.sh("docker volume ls -q");
  expect(volumes.split("\n")).toHaveLength(2);
  const programs = await one.sh("cat /proc/[0-9]*/cmdline || true");
  for (const helper of ["agent", "relay", "watchdog"]) expect(programs).toContain(helper);
  await one.sh(`kill -9 ${PID}; cd ${ROOT_DATA_DIR}; rm -r log overlay runtime format.json`);
  await sh(one, "orch node uninstall --force");
  expect(await one.sh(SURVEY)).toBe(fresh.get(one));
  expect(await one.sh("docker volume ls -q")).toBe(volumes);
  await sh(one, `orch node uninstall --delete-data; ${NO_DATA}`);
  const again = await sh(
    one,
    "cd /var/lib; touch orch.log; orch node uninstall --delete-data; test -e orch.log",
  );
  expect(again).toContain("No node was found in");
  const foreign = await one.attempt(
    "cd /var/lib; orch node uninstall --delete-data --force --data-dir docker",
  );
  expect(foreign).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("is not the data folder"),
  });
});
