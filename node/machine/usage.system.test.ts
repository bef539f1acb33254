import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { z } from "zod";
import { need } from "../../test/needs/need.ts";
import { usageMeter } from "./usage.ts";

const MIB = 1024 * 1024;

test("memory, load and disk are the same as other tools show", () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-usage-"));
  try {
    const usage = usageMeter(folder)();
    const df = execFileSync("df", ["--block-size=1M", "--output=used", folder], {
      encoding: "utf8",
    });
    // The two measurements differ a little, because other programs write to the disk in between.
    expect(Math.abs(usage.diskMib - Number(df.split("\n")[1]))).toBeLessThan(100);
    const meminfo = readFileSync("/proc/meminfo", "utf8");
    const kib = (name: string): number =>
      Number(new RegExp(`^${name}:\\s+(\\d+) kB$`, "m").exec(meminfo)?.[1]);
    const unavailableMib = (kib("MemTotal") - kib("MemAvailable")) / 1024;
    expect(Math.abs(usage.memoryMib - unavailableMib)).toBeLessThan(300);
    expect(usage.load1Milli).toBeGreaterThanOrEqual(0);
    expect(usage.cpuMilli).toBeLessThanOrEqual(cpus().length * 1000);
    expect(usage.networkRxBytesPerS).not.toBeNull();
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("disk usage grows with what is written", () => {
  // This is a separate file system, to which hardly any other program writes.
  const folder = mkdtempSync("/dev/shm/orch-usage-");
  try {
    const measure = usageMeter(folder);
    const before = measure().diskMib;
    writeFileSync(join(folder, "ballast"), Buffer.alloc(32 * MIB, "x"));
    const used = measure().diskMib - before;
    expect(used).toBeGreaterThan(24);
    expect(used).toBeLessThan(40);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

/**
 * A program that sends 2 MB over the test's interface, and as much over the loopback, within about
 * a second.
 */
const SENDER = `
import { createSocket } from "node:dgram";
import { usageMeter } from ${JSON.stringify(join(import.meta.dirname, "usage.ts"))};
const measure = usageMeter("/tmp");
const socket = createSocket("udp4");
const begun = performance.now();
const packet = Buffer.alloc(1_000, "x");
for (let i = 0; i < 20; i++) {
  for (let k = 0; k < 100; k++) {
    for (const to of ["10.77.0.2", "127.0.0.1"])
      await new Promise((done, failed) => socket.send(packet, 7, to, (e) => e ? failed(e) : done()));
  }
  await new Promise((done) => setTimeout(done, 50));
}
const first = measure();
const seconds = (performance.now() - begun) / 1000;
await new Promise((done) => setTimeout(done, 300));
const second = measure();
socket.close();
console.log(JSON.stringify({ seconds, first, second }));
`;

const Figures = z.object({ networkRxBytesPerS: z.number(), networkTxBytesPerS: z.number() });
const Measured = z.object({ seconds: z.number(), first: Figures, second: Figures });

test("network usage is in bytes per second, smoothed, over all interfaces of the node's namespace", () => {
  need("networks");
  // A virtual cable with both ends in this namespace: one end receives what the other one sends.
  const cable = `
    ip link set lo up
    ip link add real0 type veth peer name real1
    ip addr add 10.77.0.1/24 dev real0
    ip link set real0 up
    ip link set real1 up
    ip neigh add 10.77.0.2 lladdr 02:00:00:00:00:02 dev real0`;
  const run = `set -e; ${cable}; exec "$0" --input-type=module --eval "$1"`;
  const done = spawnSync("unshare", ["--net", "sh", "-c", run, process.execPath, SENDER], {
    encoding: "utf8",
    timeout: 30_000,
  });
  expect(done.stderr).toBe("");
  const { seconds, first, second } = Measured.parse(JSON.parse(done.stdout));
  // The headers of each packet count, too. The kernel also sends a few packets of its own on a
  // new interface.
  const sent = (20 * 100 * 1_042) / seconds;
  for (const figure of ["networkRxBytesPerS", "networkTxBytesPerS"] as const) {
    expect(first[figure]).toBeGreaterThan(0.95 * sent);
    expect(first[figure]).toBeLessThan(1.1 * sent);
    // Nothing was sent between the two measurements. The second one has a weight of a quarter, so
    // three quarters of the first value are left.
    expect(second[figure] / first[figure]).toBeGreaterThan(0.7);
    expect(second[figure] / first[figure]).toBeLessThan(0.8);
  }
});
