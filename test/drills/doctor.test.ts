import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { DoctorView, FindingView } from "../../contract/doctor.ts";
import { reportLines } from "../../runtime/local/doctor-report.ts";
import type { Machine } from "../fixtures/machine.ts";
import { within } from "../fixtures/switch.ts";
import { testMachines } from "../fixtures/test-machines.ts";

// Covers: node/host/doctor/ node/features/overlay/inspection/

/* Each test breaks a machine, reads what `orch doctor` says, and mends the machine again. */

const machines = testMachines(3);
const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];

const SHIFTED_DATE = join(import.meta.dirname, "../fixtures/shifted-date.ts");
const CLOSED = `nft -f - <<EOF
  table inet host { chain input { type filter hook input priority 0; policy drop
    ct state established,related accept; iif lo accept; iifname "orch*" accept; tcp dport { 22, 80-443 } accept; }; }
EOF`;

function problemsOf({ findings }: DoctorView): readonly FindingView[] {
  return findings.filter(({ severity }) => severity === "problem");
}

/** Runs the command, and checks that its exit code fits its report. */
async function doctor(machine: Machine, command = "orch doctor"): Promise<DoctorView> {
  const { code, stdout, stderr } = await machine.attempt(`${command} --json`);
  expect(stderr).toBe("");
  const view: DoctorView = JSON.parse(stdout);
  expect([code, view.ok]).toEqual(problemsOf(view).length === 0 ? [0, true] : [1, false]);
  if (!view.ok)
    process.stdout.write(`${reportLines({ ...view, findings: problemsOf(view) }).join("\n")}\n`);
  return view;
}

async function onlyProblem(machine: Machine, command?: string): Promise<FindingView> {
  const problems = problemsOf(await doctor(machine, command));
  expect(problems).toHaveLength(1);
  return present(problems[0], "there is one");
}

/** Runs a finding's command on its machine, and waits until the cluster has no problem. */
async function mend({ node, fix }: FindingView): Promise<void> {
  await machines.at(Number(node.slice(1))).sh(present(fix ?? undefined, "it has a command"));
  await untilWell();
}

async function clusterProblems(): Promise<readonly FindingView[]> {
  return problemsOf(await one.get("/v1/doctor"));
}

async function untilWell(): Promise<void> {
  await expect.poll(clusterProblems, { timeout: 60_000, interval: 1_000 }).toEqual([]);
}

beforeAll(async () => {
  await machines.client.powerOn();
  await Promise.all(
    machines.all.map((machine) => machine.powerOn().then(() => machine.startEngine())),
  );
  // Otherwise the nodes would get around the rules of iptables.
  for (const machine of machines.all) await machine.sh("ip -6 address flush dev eth0 scope global");
});

describe("before a node exists", () => {
  test("a good machine has no problem, and the checks leave nothing behind", async () => {
    const traces =
      "ls -A . /run; ip -o link; ip route; nft -s list ruleset; iptables -S; docker network ls";
    const before = await one.sh(traces);
    expect(await one.sh("orch doctor")).toMatch(/Checked this machine: no problems\.$/);
    expect(await one.sh(traces)).toBe(before);
  });

  test("a missing program, a missing engine and a full disk are found together", async () => {
    const { client } = machines;
    await client.sh(`mkdir small /run/upper /run/work
      mount -t tmpfs -o size=1m tmpfs small; head -c 1000000 /dev/zero >small/filler
      mount -t overlay -o lowerdir=/usr/bin,upperdir=/run/upper,workdir=/run/work overlay /usr/bin
      rm /usr/bin/wg`);
    const view = await doctor(client, "orch doctor --data-dir small/orch --min-free-disk auto");
    expect(problemsOf(view)).toMatchObject([
      { check: "engine", fix: "service docker start" },
      { check: "tools", fix: expect.stringMatching(/install -y wireguard-tools$/) },
      { check: "disk", message: expect.stringContaining("small has only 0 MiB free") },
    ]);
    expect(await client.sh(problemsOf(view)[2]?.fix ?? "false")).toContain("small");
  });

  test("a program on the node's port is named, and the command ends it", async () => {
    await two.daemon("web", "busybox httpd -f -p 7400");
    await expect.poll(() => two.sh("ss -Hlnt")).toContain(":7400");
    const { message, fix } = await onlyProblem(two);
    expect(message).toContain("busybox");
    await two.sh(fix ?? "false");
    await expect.poll(() => two.sh("ss -Hlnt")).not.toContain(":7400");
  });

  test("init works behind a closed firewall, and prints the command that opens it", async () => {
    await one.sh(CLOSED);
    const finding = await onlyProblem(one);
    expect(finding.message).toContain("nftables (table host), closes TCP and UDP port 7400");
    const { code, stderr } = await one.attempt("orch node init --detach");
    expect([code, stderr]).toEqual([0, expect.stringContaining(`Run:  ${finding.fix}`)]);
    await one.sh(finding.fix ?? "false");
    expect((await doctor(one)).findings.map(({ check }) => check)).not.toContain("firewall");
  });
});

describe("in a cluster", () => {
  beforeAll(async () => {
    const shifted = `env ORCH_TEST_DATES="$HOME" NODE_OPTIONS=--import=${SHIFTED_DATE} orch`;
    const { token } = await one.get<{ token: string }>("/v1/nodes/token");
    await Promise.all([
      two.join(one),
      three.startNode(`join ${one.host} --token ${token} --name m3`, shifted),
    ]);
  });

  test("all is well, also through --host", async () => {
    await untilWell();
    const text = await two.sh('orch --host "unix://$ORCH_DATA_DIR/orch.sock" doctor');
    expect(text).toMatch(/Checked 3 nodes: no problems\.$/);
    expect(two.log("node")).not.toContain("Problem");
  });

  test("a wrong clock", async () => {
    await three.sh("echo 3600000 >m3");
    // All machines share one real clock, so the command must not run.
    const fix = expect.stringMatching(/^date --set='-(3599|360[01]) seconds'$/);
    expect(await onlyProblem(three)).toMatchObject({ node: "m3", check: "clock", fix });
    await three.sh("rm m3");
  });

  test("a route into the range", async () => {
    const { overlay } = await one.get<{ overlay: { subnet: string } }>("/v1/nodes/m1");
    await two.sh(
      `ip route add ${overlay.subnet.replace(/\d+\.\d+\/\d+$/, "99.0/24")} dev eth0 table 7`,
    );
    const finding = await onlyProblem(one);
    expect(finding).toMatchObject({ node: "m2", check: "range" });
    await mend(finding);
  });

  test("a firewall that keeps only one node from the TCP port", async () => {
    await two.sh(
      `iptables -A INPUT -s ${three.host} -p tcp --dport 7400 -m state --state NEW -j DROP`,
    );
    const finding = await onlyProblem(one);
    expect(finding).toMatchObject({
      node: "m2",
      message: expect.stringMatching(/^m3 cannot.*TCP/),
    });
    await mend(finding);
  });

  test("a firewall that drops the tunnel's UDP", async () => {
    await three.sh(`iptables -A INPUT -s ${three.host}/24 -p udp --dport 7400 -j DROP`);
    const finding = await onlyProblem(one);
    expect(finding).toMatchObject({
      node: "m3",
      message: expect.stringContaining("UDP port 7400"),
    });
    // A report of the cut lasts a few seconds. After the repair, it would reach the next test.
    await expect.poll(() => one.sh("cat $ORCH_DATA_DIR.log")).toContain("no answer on UDP");
    for (const machine of [two, three])
      await expect.poll(() => machine.log("node")).toContain("no answer on UDP");
    await mend(finding);
  });

  test("a table of nftables that forwards nothing", async () => {
    await two.sh(
      "nft 'add table inet own; add chain inet own through { type filter hook forward priority 0; policy drop; }'",
    );
    const finding = await onlyProblem(one);
    expect(finding).toMatchObject({ node: "m2", message: expect.stringContaining("table own") });
    await mend(finding);
  });

  test("a path on which large packets vanish", async () => {
    const rack = three.namespace.slice(0, -three.name.length);
    within(rack, "ip", "link", "set", three.namespace, "mtu", "1300");
    const finding = problemsOf(await doctor(one)).find(({ check }) => check === "mtu");
    expect(finding).toMatchObject({ node: "m3", fix: expect.stringMatching(/ mtu 1300$/) });
    await mend(present(finding, "it was found"));
  });

  test("an engine that has stopped", async () => {
    await two.end("engine", "TERM");
    const finding = await onlyProblem(one);
    expect(finding).toMatchObject({ node: "m2", check: "engine", fix: "service docker start" });
    await two.startEngine();
    await untilWell();
  });

  test("one node hangs and one is stopped, so there is no manager", async () => {
    await two.sh("kill -STOP $(cat /run/node.daemon)");
    await three.end("node", "KILL");
    const [cluster, hanging, stopped] = await Promise.all([
      doctor(one),
      onlyProblem(two),
      onlyProblem(three),
    ]);
    expect(cluster.checked).toEqual(["m1"]);
    expect(problemsOf(cluster)).toMatchObject([
      { message: "No manager answers" },
      { node: "m2", message: expect.stringContaining("nothing is said") },
      { node: "m3", message: expect.stringContaining("connection refused") },
    ]);
    await Promise.all([three.sh(stopped.fix ?? "false"), mend(hanging)]);
  });
});
