import { once } from "node:events";
import { cpSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { ownArchitecture } from "../../cli/packages/node-binary.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { releaseNumber } from "../../runtime/installation.ts";
import { IMAGE } from "../fixtures/machine-image.ts";
import { PASSWORD } from "../fixtures/servers/base.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { addImage } from "../fixtures/servers/tasks.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { packagesFor } from "../fixtures/servers/orch.ts";

// Covers: cli/add/ cli/ssh/ cli/packages/ cli/client/ cli/commands/machine/ node/host/entry/
// Covers: node/host/systemd/ runtime/install-script

/* From a laptop and three blank machines to a running project. The tests run in order. */

const lab = await testLab({ servers: 3, hasCheckout: true });
const { laptop } = lab;
const [one, two, three] = [lab.server(1), lab.server(2), lab.server(3)];
const SLOW = { timeout: 400_000 };
const ARCHIVE = `out/orch-${releaseNumber()}-linux-${ownArchitecture()}.tar.gz`;
const DEB = `out/orch_${releaseNumber()}_${ownArchitecture()}.deb`;
const ADD = `orch node add --package ${ARCHIVE}`;
/** Prints what `orch node add` has left on a machine. */
const TRACES = `find /opt/orch /var/tmp -mindepth 1 ! -path /opt/orch/versions \\
    ! -path '/var/tmp/systemd-private-*' 2>/dev/null || true
  ls -d /var/lib/orch /etc/systemd/system/orch.service /usr/local/bin/orch 2>/dev/null || true`;
const STATE = "systemctl show -p UnitFileState,ActiveState,MainPID orch";

async function expectRefusal(script: string, code: number, text: RegExp): Promise<void> {
  expect(await laptop.attempt(script)).toMatchObject({ code, stderr: expect.stringMatching(text) });
}

/** Adds a host to the laptop's ssh. */
function addHost(name: string, { host }: Server, setting: string): Promise<string> {
  return laptop.sh("cat >>.ssh/config", `Host ${name}\nHostName ${host}\n${setting}\n`);
}

async function contextHosts(): Promise<readonly string[]> {
  const file = JSON.parse(await laptop.sh("cat .config/orch/contexts.json"));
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
  const out = join(lab.folder, "out");
  cpSync(packagesFor(`${ownArchitecture()}`), out, { recursive: true });
  await Promise.all([
    laptop.put(out),
    laptop.sh("ln -s /opt/checkout/bin/orch /usr/local/bin/orch"),
    addImage(laptop),
  ]);
}, SLOW.timeout);

test("a machine that cannot be used gets nothing", SLOW, async () => {
  await addHost("stranger", one, "HostKeyAlias stranger");
  await expectRefusal("orch node add root@s1 root@stranger", 77, /host key .* is not known/);
  await expectRefusal("orch node add guest@s1", 77, /Cannot become root on guest@s1/);
  await expectRefusal("orch node add asked@s1", 77, /sudo needs a password/);
  await expectRefusal("orch node add root@s1 -- --token x", 64, /cannot have --token/);
  const cut = `head -c 9000000 ${ARCHIVE} >cut.tar.gz`;
  await expectRefusal(`${cut}; orch node add --package cut.tar.gz root@s1`, 1, /is damaged/);
  const other = ownArchitecture() === "amd64" ? "aarch64" : "x86_64";
  const uname = `#!/bin/sh\n[ "$1" = -m ] && echo ${other} || echo Linux\n`;
  await one.sh("cd /usr/local/sbin; cat >uname; chmod 755 uname", uname);
  await expectRefusal(`${ADD} root@s1`, 1, /needs a package[^]*npm run package -- --arch/);
  await one.sh("rm /usr/local/sbin/uname; mv /run/systemd/system /run/hidden");
  await expectRefusal("orch node add root@s1", 1, /does not run systemd/);
  await one.sh("mv /run/hidden /run/systemd/system");
  expect(await one.sh(TRACES)).toBe("");
});

test("a full disk and a lost connection leave no half of orch", SLOW, async () => {
  await one.sh("mount -t tmpfs -o size=20m tmpfs /opt");
  await expectRefusal(`${ADD} root@s1`, 1, /its disk is full\nHint: Make room/);
  expect(await one.sh(`${TRACES}; umount /opt`)).toBe("");
  const proxy = `sh -c 'dd bs=64k count=200 status=none | busybox nc %h 22'`;
  await addHost("flaky", one, `ProxyCommand ${proxy}`);
  await expectRefusal(`${ADD} root@flaky`, 69, /sending orch[^]*Lost the connection to root@flaky/);
  await expect.poll(() => one.sh(TRACES), { timeout: 20_000 }).toBe("");
});

test("the first machine gets a copy of the checkout, and creates the cluster", SLOW, async () => {
  await one.sh("dpkg --purge libatomic1");
  const first = laptop.spawn("orch node add root@s1 -- --label a=b", 300);
  const ended = once(first, "exit");
  let output = "";
  for (const stream of [first.stdout, first.stderr])
    stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  await expect.poll(() => output, { timeout: 60_000 }).toContain("preparing the package");
  await expectRefusal("orch node add root@s2", 1, /Another `orch node add` is creating/);
  await ended;
  expect(output).toMatch(/root@s1: sending orch .* \/ \d+[^]*root@s1: created the cluster/);
  expect(output).not.toContain("orch1-");
  expect(first.exitCode).toBe(0);
  expect(await one.sh("cat /etc/systemd/system/orch.service")).toContain(
    "ExecStart=/opt/orch/current/bin/orch node start",
  );
  expect(await contextHosts()).toEqual(["ssh://root@s1"]);
  expect(JSON.parse(await laptop.sh("orch node ls --json"))).toMatchObject([
    { name: "s1", status: "ready", labels: { a: "b" } },
  ]);
});

test("a silent cluster is not replaced, and a closed port is named", SLOW, async () => {
  await one.sh("systemctl stop orch");
  await expectRefusal("orch node add root@s2", 69, /context default does not answer/);
  await one.sh("orch node start");
  await one.sh("iptables -I INPUT -p tcp --dport 7400 -j DROP");
  await one.sh("ip6tables -I INPUT -p tcp --dport 7400 -j DROP || true");
  await expectRefusal("orch node add root@s2", 69, /:7400 \(no answer\)[^]*Open port 7400/);
  await one.sh("iptables -D INPUT 1; ip6tables -D INPUT 1 || true");
  expect(await two.sh(TRACES)).toBe("");
});

test("the doctor's problems stop it, and Docker is only installed on request", SLOW, async () => {
  await two.put(join(lab.folder, ARCHIVE), "/root/out");
  await two.sh(`tar -xf ${ARCHIVE} -C /opt; mv /opt/orch-* /opt/orch`);
  await two.sh("iptables -I INPUT -p udp --dport 7400 -j DROP");
  await two.sh(`systemctl stop docker.socket docker; rm -f /run/docker.sock
    apt-get purge -qq docker.io`);
  await expectRefusal(`${ADD} root@s2`, 1, /install -y .*wireguard-tools[^]*add --install-docker/);
  await expectRefusal(
    `${ADD} --install-docker root@s2`,
    1,
    /install -y docker.io[^]*not ready to be a node\nProblem \(firewall\).*\n.*iptables -I.*\n.*\nHint/,
  );
  await two.sh("iptables -D INPUT 1; [ ! -e /var/lib/orch ]");
  // The archive that was in /opt/orch has become a version.
  expect(await two.sh("ls /opt/orch/versions | wc -l; readlink /opt/orch/bin/orch")).toBe(
    "2\n/opt/orch/current/bin/orch",
  );
});

test("two commands add one machine at once, with no token in a command line", SLOW, async () => {
  await two.sh("rm -r /opt/orch /usr/local/bin/orch");
  await laptop.sh(`mkdir installed; tar -xf ${ARCHIVE} -C installed --strip-components 1`);
  const commands = watchCommands();
  await Promise.all([
    laptop.sh("installed/bin/orch node add deploy@s2"),
    laptop.sh(`${ADD} deploy@s2`),
  ]);
  const seen = commands();
  expect(seen).toContain(`join\0${one.host}:7400`);
  expect(seen).not.toContain(await laptop.sh("orch node token"));
  expect(await laptop.sh("orch node ls --quiet | wc -l")).toBe("2");
});

test("a member that is named stands in for a context that does not answer", SLOW, async () => {
  await laptop.sh("orch context rm default ssh://deploy@s2");
  await one.sh("mv /usr/local/bin/orch /run/link");
  // A login of an earlier command would still answer.
  const add = "XDG_RUNTIME_DIR=$(mktemp -d) orch node add --quiet deploy@s2";
  expect(await laptop.sh(add)).toBe("deploy@s2");
  await one.sh("mv /run/link /usr/local/bin/orch");
});

test("a member of another cluster is refused, also while it is stopped", SLOW, async () => {
  await laptop.sh(`${ADD} --new-cluster other root@s3; orch context use default`);
  await expectRefusal("orch node add root@s3", 1, /is a member of another cluster/);
  await three.sh("systemctl stop orch");
  await expectRefusal("orch node add root@s3", 1, /token is for another cluster/);
  expect(await three.sh(STATE)).toContain("MainPID=0");
  await three.sh("orch node uninstall --delete-data");
  await laptop.sh("orch context rm other");
});

test("sudo asks for its password, and apt installs a Debian package", SLOW, async () => {
  const command = `stty cols 100 rows 30; orch node add --package ${DEB} asked@s3`;
  const terminal = laptop.spawn(`script -qec '${command}' /dev/null`, 300);
  const answers = ["wrong", PASSWORD];
  let screen = "";
  terminal.stdout.on("data", (chunk: Buffer) => {
    screen += chunk.toString();
    if (chunk.includes("Password for sudo")) terminal.stdin.write(`${answers.shift()}\r`);
  });
  await once(terminal, "exit");
  expect(screen).toContain("asked@s3: joined the cluster");
  expect(screen).not.toContain(PASSWORD);
  expect(await three.sh("command -v orch; dpkg-query -Wf '${Status}' orch")).toBe(
    "/usr/bin/orch\ninstall ok installed",
  );
});

test("a repetition leaves members as they are, and starts a stopped one", SLOW, async () => {
  const state = `${STATE}; readlink /opt/orch/current`;
  const before = await one.sh(state);
  await three.sh("systemctl stop orch");
  const { machines } = JSON.parse(await laptop.sh("orch node add --json root@s1 root@s3"));
  expect(machines).toEqual([
    { machine: "root@s1", outcome: "unchanged" },
    { machine: "root@s3", outcome: "started" },
  ]);
  expect(await one.sh(state)).toBe(before);
  expect(await contextHosts()).toEqual(
    ["asked@s3", "deploy@s2", "root@s1", "root@s3"].map((host) => `ssh://${host}`),
  );
  const statuses = async (): Promise<unknown[]> =>
    JSON.parse(await laptop.sh("orch node ls --json")).map(({ status }: NodeView) => status);
  await expect.poll(statuses, { timeout: 60_000 }).toEqual(["ready", "ready", "ready"]);
});

test("a machine that has left joins again", SLOW, async () => {
  await laptop.sh("orch node leave s2");
  expect(await laptop.sh("orch context ls")).not.toContain("s2");
  await expect.poll(() => two.sh(STATE), { timeout: 30_000 }).toContain("MainPID=0");
  const { machines } = JSON.parse(await laptop.sh(`${ADD} --json deploy@s2`));
  expect(machines).toEqual([{ machine: "deploy@s2", outcome: "joined" }]);
});

test("a project is built on the laptop, and runs on all machines", SLOW, async () => {
  const web = {
    build: ".",
    command: "httpd -f -p 0.0.0.0:80 -h /www",
    ports: [{ target: 80, published: 8080, mode: "host" }],
    deploy: { mode: "global" },
  };
  await laptop.sh(
    `mkdir shop; cd shop; cat >compose.yaml; echo built here >page
    printf 'FROM ${IMAGE}\\nCOPY page /www/\\n' >Dockerfile
    orch run`,
    JSON.stringify({ services: { web } }),
  );
  for (const { host } of lab.servers) {
    const page = (): Promise<string> => laptop.sh(`curl -sSf -m 3 ${host}:8080/page`);
    await expect.poll(page, { timeout: 30_000 }).toBe("built here");
  }
});
