import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { Listener } from "./listeners.ts";
import { YieldedPorts } from "./yielded-ports.ts";

const procFolder = mkdtempSync(join(tmpdir(), "orch-yielded-"));
afterAll(() => rmSync(procFolder, { recursive: true }));

let lastPid = 0;

function listener(port: string, command: string, container = "other"): Listener {
  const [pid, words] = [String(++lastPid), command.split(" ")];
  mkdirSync(join(procFolder, pid));
  writeFileSync(join(procFolder, pid, "cmdline"), `${words.join("\0")}\0`);
  writeFileSync(join(procFolder, pid, "cgroup"), `0::/system.slice/docker-${container}.scope\n`);
  return { port, pid, program: `${words[0]} (pid ${pid})` };
}

function yieldedPorts(
  listeners: () => readonly Listener[],
  folder = mkdtempSync(join(procFolder, "node-")),
): YieldedPorts {
  return new YieldedPorts({
    folder,
    procFolder,
    findListeners: async (ports) => listeners().filter(({ port }) => ports.includes(port)),
    subnet: () => "10.192.1.0/24",
    endingContainers: async () => ["c0ffee"],
    onChange: async () => {},
  });
}

test.each([
  ["sshd -D", "other", true],
  ["docker-proxy -container-ip 172.18.0.2 -container-port 80", "other", true],
  ["docker-proxy -container-ip 10.192.1.7 -container-port 80", "other", false],
  ["node agent.js orch-agent /folder", "other", false],
  ["orch-agent (retired)", "other", false],
  ["haproxy -D -C /run/orch/node-proxy", "other", false],
  ["nginx", "c0ffee", false],
])("the port of `%s` in the container %s is yielded: %s", async (command, container, expected) => {
  const found = [listener("80/tcp", command, container)];
  const yielded = yieldedPorts(() => found);
  await yielded.note(["80/tcp"]);
  expect(yielded.programs.has("80/tcp")).toBe(expected);
});

test("a process that starts or ends while the ports are listed gets none", async () => {
  const unnamed = { port: "80/tcp", program: "the kernel or an unknown program" };
  const ended = { port: "80/tcp", program: "haproxy (pid 0)", pid: "0" };
  const agent = listener("80/tcp", "orch-agent");
  for (const listings of [[unnamed], [unnamed, agent], [ended, ended]]) {
    const yielded = yieldedPorts(() => listings.splice(0, 1));
    await yielded.note(["80/tcp"]);
    expect([...yielded.programs]).toEqual([]);
  }
  const ofKernel = yieldedPorts(() => [unnamed]);
  await ofKernel.note(["80/tcp"]);
  expect(ofKernel.programs.size).toBe(1);
});

test("a take-over frees the ports of what it stops for good, and no other", async () => {
  const folder = mkdtempSync(join(procFolder, "node-"));
  const ofCompose = [listener("80/tcp", "docker-proxy"), listener("443/tcp", "caddy")];
  const nginx = listener("8080/tcp", "nginx");
  let found = [...ofCompose, nginx, listener("22/tcp", "sshd")];
  const yielded = yieldedPorts(() => found, folder);
  await yielded.note(found.map(({ port }) => port));
  found = [...ofCompose, nginx];
  const failed = yielded.takeOver(["80/tcp"], () => Promise.reject(new Error("no engine")));
  await expect(failed).rejects.toThrow("no engine");
  expect(yielded.programs.size).toBe(4);
  await yielded.takeOver(["80/tcp"], async () => (found = [nginx]));
  expect([...yieldedPorts(() => [], folder).programs]).toEqual([
    ["8080/tcp", "nginx"],
    ["22/tcp", "sshd"],
  ]);
});
