import { execFile } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { ownArchitecture } from "../../cli/packages/node-binary.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { releaseNumber } from "../../runtime/installation.ts";
import { BlankLab, PASSWORD } from "../fixtures/blank-lab.ts";
import { IMAGE } from "../fixtures/machine-image.ts";
import { need } from "../needs/need.ts";

/* From a laptop and three blank machines to a running project. The tests run in order. */

// The machines share the packages of this one, and orch's Debian package depends on kmod.
need("script", "dpkg-deb", "kmod");
const lab = new BlankLab();
const SLOW = { timeout: 400_000 };
const ARCHIVE = `out/orch-${releaseNumber()}-linux-${ownArchitecture()}.tar.gz`;
const DEB = `out/orch_${releaseNumber()}_${ownArchitecture()}.deb`;
const ADD = `orch node add --package ${ARCHIVE}`;
/** Prints what `orch node add` has left on a machine. */
const TRACES = `find /opt/orch /var/tmp -mindepth 1 ! -path /opt/orch/versions 2>/dev/null || true
  ls -d /var/lib/orch /etc/systemd/system/orch.service /usr/local/bin/orch 2>/dev/null || true`;

async function expectRefusal(script: string, code: number, text: RegExp): Promise<void> {
  expect(await lab.attempt(script)).toMatchObject({ code, stderr: expect.stringMatching(text) });
}

/** Gives a machine a script that hides a program. */
function fake(machine: number, program: string, script: string): Promise<string> {
  const path = `/usr/local/sbin/${program}`;
  const write = `mkdir -p /usr/local/sbin; cat >${path}; chmod 755 ${path}`;
  return lab.machines.at(machine).sh(write, `#!/bin/sh\n${script}\n`);
}

async function contextHosts(): Promise<readonly string[]> {
  const file = JSON.parse(await lab.sh('cat "$XDG_CONFIG_HOME/orch/contexts.json"'));
  expect(file.current).toBe("default");
  return file.contexts[0].hosts.toSorted();
}

/** Collects the command lines of all machines, until the returned function is called. */
function watchCommands(): () => string {
  const seen = new Set<string>();
  const timer = setInterval(() => {
    for (const pid of readdirSync("/proc").filter(Number)) {
      try {
        seen.add(readFileSync(`/proc/${pid}/cmdline`, "latin1"));
      } catch {
        // The process has ended.
      }
    }
  }, 100);
  return () => {
    clearInterval(timer);
    return [...seen].join("\n");
  };
}

beforeAll(async () => {
  const flags = ["--arch", `${ownArchitecture()}`, "--out", join(lab.laptop.folder, "out")];
  const packager = join(import.meta.dirname, "../../packaging/main.ts");
  await Promise.all([lab.start(), promisify(execFile)(process.execPath, [packager, ...flags])]);
}, SLOW.timeout);
beforeEach(({ onTestFailed }) =>
  onTestFailed(async () => void process.stderr.write(await lab.logs())),
);
afterAll(() => lab.stop());

test("a machine that cannot be used gets nothing", SLOW, async () => {
  const { host } = lab.sshd(1);
  appendFileSync(lab.user.configFile, `Host stranger\nHostName ${host}\nHostKeyAlias stranger\n`);
  await expectRefusal("orch node add root@one root@stranger", 77, /host key .* is not known/);
  await expectRefusal("orch node add guest@one", 77, /Cannot become root on guest@one/);
  await expectRefusal("orch node add asked@one", 77, /sudo needs a password/);
  await expectRefusal("orch node add root@one -- --token x", 64, /cannot have --token/);
  const cut = `head -c 9000000 ${ARCHIVE} >cut.tar.gz`;
  await expectRefusal(`${cut}; orch node add --package cut.tar.gz root@one`, 1, /is damaged/);
  const other = ownArchitecture() === "amd64" ? "aarch64" : "x86_64";
  await fake(1, "uname", `[ "$1" = -m ] && echo ${other} || echo Linux`);
  await expectRefusal(`${ADD} root@one`, 1, /needs a package[^]*npm run package -- --arch/);
  await lab.on(1, "rm /usr/local/sbin/uname; rmdir /run/systemd/system");
  await expectRefusal("orch node add root@one", 1, /does not run systemd/);
  await lab.on(1, "mkdir /run/systemd/system");
  expect(await lab.on(1, TRACES)).toBe("");
});

test("a full disk and a lost connection leave no half of orch", SLOW, async () => {
  await lab.on(1, "mount -t tmpfs -o size=20m tmpfs /opt");
  await expectRefusal(`${ADD} root@one`, 1, /its disk is full\nHint: Make room/);
  expect(await lab.on(1, `${TRACES}; umount /opt`)).toBe("");
  const proxy = `sh -c 'dd bs=64k count=200 status=none | busybox nc %h 22'`;
  const host = `Host flaky\nHostName ${lab.sshd(1).host}\nProxyCommand ${proxy}\n`;
  appendFileSync(lab.user.configFile, host);
  await expectRefusal(`${ADD} root@flaky`, 69, /sending orch[^]*Lost the connection to root@flaky/);
  await expect.poll(() => lab.on(1, TRACES), { timeout: 20_000 }).toBe("");
});

test("the first machine gets a copy of the checkout, and creates the cluster", SLOW, async () => {
  const first = lab.laptop.spawn(`${lab.user.exports}orch node add root@one -- --label a=b`, 300);
  const ended = once(first, "exit");
  let output = "";
  for (const stream of [first.stdout, first.stderr])
    stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  await expect.poll(() => output, { timeout: 60_000 }).toContain("preparing the package");
  await expectRefusal("orch node add root@two", 1, /Another `orch node add` is creating/);
  await ended;
  expect(output).toMatch(/root@one: sending orch .* \/ \d+[^]*root@one: created the cluster/);
  expect(output).not.toContain("orch1-");
  expect(first.exitCode).toBe(0);
  expect(await lab.on(1, "cat /etc/systemd/system/orch.service")).toContain(
    "ExecStart=/opt/orch/current/bin/orch node start",
  );
  expect(await contextHosts()).toEqual(["ssh://root@one"]);
  expect(JSON.parse(await lab.sh("orch node ls --json"))).toMatchObject([
    { name: "m1", status: "ready", labels: { a: "b" } },
  ]);
});

test("a silent cluster is not replaced, and a closed port is named", SLOW, async () => {
  await lab.on(1, "systemctl stop");
  await expectRefusal("orch node add root@two", 69, /context default does not answer/);
  await lab.on(1, "orch node start");
  await lab.on(1, "iptables -I INPUT -p tcp --dport 7400 -j DROP");
  await lab.on(1, "ip6tables -I INPUT -p tcp --dport 7400 -j DROP || true");
  await expectRefusal("orch node add root@two", 69, /:7400 \(no answer\)[^]*Open port 7400/);
  await lab.on(1, "iptables -D INPUT 1; ip6tables -D INPUT 1 || true");
  expect(await lab.on(2, TRACES)).toBe("");
});

test("the doctor's problems stop it, and Docker is only installed on request", SLOW, async () => {
  await lab.on(2, `tar -xf ${lab.laptop.folder}/${ARCHIVE} -C /opt; mv /opt/orch-* /opt/orch`);
  await lab.on(2, "iptables -I INPUT -p udp --dport 7400 -j DROP");
  const hidden = "$(command -v dockerd) $(command -v podman) $(command -v wg) /run/docker.sock";
  await lab.on(2, `for path in ${hidden}; do mv $path $path.off; echo $path >>/run/off; done`);
  await fake(
    2,
    "apt-get",
    `case $3 in docker.io) name=docker ;; wireguard-tools) name=/wg ;; *) exit 0 ;; esac
    for path in $(grep $name /run/off); do mv $path.off $path; done`,
  );
  await expectRefusal(`${ADD} root@two`, 1, /install -y wireguard-tools[^]*add --install-docker/);
  await expectRefusal(
    `${ADD} --install-docker root@two`,
    1,
    /install -y docker.io[^]*not ready to be a node\nProblem \(firewall\).*\n.*iptables -I.*\n.*\nHint/,
  );
  await lab.on(2, "iptables -D INPUT 1; [ ! -e /var/lib/orch ]");
  // The archive that was in /opt/orch has become a version.
  expect(await lab.on(2, "ls /opt/orch/versions | wc -l; readlink /opt/orch/bin/orch")).toBe(
    "2\n/opt/orch/current/bin/orch",
  );
});

test("two commands add one machine at once, with no token in a command line", SLOW, async () => {
  await lab.on(2, "rm -r /opt/orch /usr/local/bin/orch");
  await lab.sh(`mkdir installed; tar -xf ${ARCHIVE} -C installed --strip-components 1`);
  const commands = watchCommands();
  await Promise.all([
    lab.sh("installed/bin/orch node add deploy@two"),
    lab.sh(`${ADD} deploy@two`),
  ]);
  const seen = commands();
  expect(seen).toContain(`join\0${lab.sshd(1).host}:7400`);
  expect(seen).not.toContain(await lab.sh("orch node token"));
  expect(await lab.sh("orch node ls --quiet | wc -l")).toBe("2");
});

test("a member that is named stands in for a context that does not answer", SLOW, async () => {
  await lab.sh("orch context rm default ssh://deploy@two");
  await lab.on(1, "mv /usr/local/bin/orch /run/link");
  expect(await lab.sh("orch node add --quiet deploy@two")).toBe("deploy@two");
  await lab.on(1, "mv /run/link /usr/local/bin/orch");
});

test("a member of another cluster is refused, also while it is stopped", SLOW, async () => {
  await lab.sh(`${ADD} --new-cluster other root@three; orch context use default`);
  await expectRefusal("orch node add root@three", 1, /is a member of another cluster/);
  await lab.on(3, "systemctl stop");
  await expectRefusal("orch node add root@three", 1, /token is for another cluster/);
  expect(await lab.on(3, "systemctl show")).toContain("MainPID=0");
  await lab.on(3, "orch node uninstall --delete-data");
  await lab.sh("orch context rm other");
});

test("sudo asks for its password, and apt installs a Debian package", SLOW, async () => {
  // The lab has no internet, and apt would wait for it.
  await lab.on(3, "rm -rf /etc/apt/sources.list*");
  const command = `stty cols 100 rows 30; orch node add --package ${DEB} asked@three`;
  const terminal = lab.laptop.spawn(`${lab.user.exports}script -qec '${command}' /dev/null`, 300);
  const answers = ["wrong", PASSWORD];
  let screen = "";
  terminal.stdout.on("data", (chunk: Buffer) => {
    screen += chunk.toString();
    if (chunk.includes("Password for sudo")) terminal.stdin.write(`${answers.shift()}\r`);
  });
  await once(terminal, "exit");
  expect(screen).toContain("asked@three: joined the cluster");
  expect(screen).not.toContain(PASSWORD);
  expect(await lab.on(3, "command -v orch; dpkg-query -Wf '${Status}' orch")).toBe(
    "/usr/bin/orch\ninstall ok installed",
  );
});

test("a repetition leaves members as they are, and starts a stopped one", SLOW, async () => {
  const state = "systemctl show; readlink /opt/orch/current";
  const before = await lab.on(1, state);
  await lab.on(3, "systemctl stop");
  const { machines } = JSON.parse(await lab.sh("orch node add --json root@one root@three"));
  expect(machines).toEqual([
    { machine: "root@one", outcome: "unchanged" },
    { machine: "root@three", outcome: "started" },
  ]);
  expect(await lab.on(1, state)).toBe(before);
  expect(await contextHosts()).toEqual(
    ["asked@three", "deploy@two", "root@one", "root@three"].map((host) => `ssh://${host}`),
  );
  const statuses = async (): Promise<unknown[]> =>
    JSON.parse(await lab.sh("orch node ls --json")).map(({ status }: NodeView) => status);
  await expect.poll(statuses, { timeout: 60_000 }).toEqual(["ready", "ready", "ready"]);
});

test("a machine that has left joins again", SLOW, async () => {
  await lab.sh("orch node leave m2");
  await expect.poll(() => lab.on(2, "systemctl show"), { timeout: 30_000 }).toContain("MainPID=0");
  const { machines } = JSON.parse(await lab.sh(`${ADD} --json deploy@two`));
  expect(machines).toEqual([{ machine: "deploy@two", outcome: "joined" }]);
});

test("a project is built on the laptop, and runs on all machines", SLOW, async () => {
  const web = {
    build: ".",
    command: "httpd -f -p 0.0.0.0:80 -h /www",
    ports: [{ target: 80, published: 8080, mode: "host" }],
    deploy: { mode: "global" },
  };
  await lab.sh(
    `mkdir shop; cd shop; cat >compose.yaml; echo built here >page
    printf 'FROM ${IMAGE}\\nCOPY page /www/\\n' >Dockerfile
    orch run`,
    JSON.stringify({ services: { web } }),
  );
  for (const { host } of lab.machines.all) {
    const page = (): Promise<string> => lab.laptop.fetch(`${host}:8080/page`).catch(String);
    await expect.poll(page, { timeout: 30_000 }).toBe("built here");
  }
});
