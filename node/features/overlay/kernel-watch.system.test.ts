import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { expect, onTestFinished, test } from "vitest";
import { need } from "../../../test/needs/need.ts";
import { run } from "./command.ts";

/** A watch in a network namespace of its own. It looks once for each line of its input. */
async function watched() {
  need("namespaces", "nft");
  const script = `
    const { KernelWatch } = await import(${JSON.stringify(join(import.meta.dirname, "kernel-watch.ts"))});
    const watch = new KernelWatch();
    process.stdin.on("data", () => console.log(watch.mayHaveChanged()));`;
  const child = spawn("unshare", ["--net", process.execPath, "--input-type=module", "-e", script]);
  onTestFinished(() => void child.kill("SIGKILL"));
  const lines = createInterface(child.stdout);
  const look = async () => {
    child.stdin.write("\n");
    return (await once(lines, "line"))[0] === "true";
  };
  const sh = (line: string) =>
    run("nsenter", [`--target=${child.pid}`, "--net", "sh", "-ec", line]);
  await look();
  const namespace = readlinkSync(`/proc/${child.pid}/ns/net`);
  const isInside = (pid: string) => {
    try {
      return readlinkSync(`/proc/${pid}/ns/net`) === namespace;
    } catch {
      return false;
    }
  };
  /** Looks until both monitors listen, and the watch trusts them. */
  const settle = async () => {
    await expect.poll(look, { interval: 5 }).toBe(false);
    const listeners = "awk 'NR > 1 && $4 !~ /^0+$/' /proc/net/netlink | wc -l";
    await expect.poll(() => sh(listeners)).toBe("2\n");
  };
  return { child, look, sh, settle, pids: () => readdirSync("/proc").filter(isInside) };
}

test("each kind of change in the kernel is noticed, and reading is none", async () => {
  const { look, sh, settle, pids } = await watched();
  for (const change of [
    "ip link add name x0 type bridge",
    "ip link set x0 up",
    "ip address add 10.0.0.1/24 dev x0",
    "ip route add 10.1.0.0/24 dev x0 table 7",
    "ip rule add pref 5 lookup 7",
    "cd /proc/sys/net/ipv4; echo $((1 - $(cat ip_forward))) >ip_forward",
    "nft add table inet t",
    "nft flush ruleset",
  ]) {
    await settle();
    await sh("nft list ruleset; ip route show table all");
    expect(await look()).toBe(false);
    await sh(change);
    await expect.poll(() => pids().length, { message: change }).toBe(1);
    expect(await look()).toBe(true);
  }
});

test("a monitor that dies counts as a change, and none outlives its node", async () => {
  const { child, look, sh, settle, pids } = await watched();
  await settle();
  const monitor = await sh(
    `grep -lx nft ${pids()
      .map((pid) => `/proc/${pid}/comm`)
      .join(" ")}`,
  );
  process.kill(Number(monitor.split("/")[2]), "SIGKILL");
  await expect.poll(() => pids().length).toBe(1);
  expect(await look()).toBe(true);
  await settle();
  child.kill("SIGKILL");
  await expect.poll(pids).toEqual([]);
});

test("a watch whose monitors the kernel refuses to start trusts nothing", async () => {
  // Node.js throws at once for a variable that is too long, as it does for a lack of memory.
  const script = `
    process.env.PATH = "x".repeat(200_000);
    const { KernelWatch } = await import(${JSON.stringify(join(import.meta.dirname, "kernel-watch.ts"))});
    const watch = new KernelWatch();
    console.log(Array.from({ length: 10 }, () => watch.mayHaveChanged()).every(Boolean));`;
  expect(await run(process.execPath, ["--input-type=module", "-e", script])).toBe("true\n");
});
