import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, expect, test, vi } from "vitest";
import { install } from "../../bench/installation.ts";
import type { Machine } from "../fixtures/machine.ts";
import { MemoryLimit } from "../fixtures/memory-limit.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { need } from "../needs/need.ts";

/**
 * Runs the commands of the tutorial as they stand, and compares their exit codes and outputs with
 * the text. Only the images, the power switch and what `standIn` replaces are not the reader's.
 * orch runs from its bundle, and each node shares 256 MiB with its helper programs.
 */

const ROOT = join(import.meta.dirname, "../..");
const TUTORIAL = readFileSync(join(ROOT, "docs/start/tutorial.md"), "utf8");
const COMPOSE = readFileSync(join(ROOT, "examples/tutorial/compose.yaml"), "utf8");

/** A command after the prompt of a machine, and its output up to the next prompt or the fence. */
const COMMAND = /^m(?<prompt>\d)# (?<command>.+)\n(?<shown>(?:(?!m\d# |```).*\n)*)/;
const PLUG = /\*\*Switch m(?<plug>\d) (?<power>on|off)\b/;
const STEPS = [...TUTORIAL.matchAll(new RegExp(`${COMMAND.source}|${PLUG.source}`, "gm"))];

/** Tests cannot pull images. So one image with Debian's programs gets the names of all three. */
const PROGRAMS = `
  add nginx; add redis-server; add redis-cli
  rm -r www
  mkdir -p data run etc/nginx/conf.d var/log/nginx var/lib/nginx
  cp /etc/passwd /etc/group etc/
  echo 'events {} http { include conf.d/*.conf; }' >etc/nginx/nginx.conf`;
const SETTINGS: Readonly<Record<string, string>> = {
  nginx: `-c 'CMD ["nginx", "-g", "daemon off;"]'`,
  redis: "-c 'WORKDIR /data' -c 'VOLUME /data'",
};

/** These commands show a state that the reader may have to wait for. */
const REPEATED = new Set(["orch ps", "orch node ls"]);

need("private-engine", "script", "nginx", "redis-server");
const limits = new Map<Machine, MemoryLimit>();
// This hook runs after the later one, which ends the machines.
afterAll(async () => {
  for (const limit of limits.values()) await vi.waitFor(() => limit.remove(), 10_000);
});
const machines = testMachines(3);
const launcher = await install();

async function importImages(machine: Machine): Promise<void> {
  for (const [, name = "", tag] of COMPOSE.matchAll(/image: (\w+):(\S+)/g)) {
    const file = join(machines.client.folder, "image.tar");
    await machine.sh(`docker import ${SETTINGS[name] ?? ""} ${file} ${name}:${tag}`);
  }
}

/** Test machines have no installed package and no systemd. */
function standIn(command: string): string {
  return command
    .replace("/usr/lib/orch", ROOT)
    .replace("--service", "--detach")
    .replaceAll(/M(\d)_ADDRESS/g, (_, number: string) => machines.at(Number(number)).host);
}

/** Runs a command on a terminal if it asks for the token, and types the token there. */
async function type(
  machine: Machine,
  command: string,
  token: string,
): Promise<{ readonly code: number | null; readonly output: string }> {
  const asks = command.startsWith("orch node join");
  const script = asks ? `script -qec '${command}' /dev/null` : command;
  const limit = /^orch node (?:init|join|start)/.test(command) ? limits.get(machine)?.entry : "";
  const lines = ["exec 2>&1", `PATH=${dirname(launcher)}:$PATH`, limit, script];
  const { code, stdout } = await machine.attempt(lines.join("\n"), asks ? `${token}\n` : "");
  return { code, output: stdout };
}

/** Hides what differs between runs: ids, times, the manager, and the places of tasks. */
function masked(output: string): string {
  const running = machines.all.filter(({ isOn }) => isOn).map(({ name }) => name);
  return output
    .replaceAll(/[ \r]+/g, " ")
    .replaceAll(/ $/gm, "")
    .replaceAll(/\b[0-9a-z]{1,3}-\d\b/g, "TASK")
    .replaceAll(/\b\d+(?:\.\d+)? ?(?:ms|s|m)\b/g, "TIME")
    .replaceAll(", manager", "")
    .replaceAll(new RegExp(` (?:${running.join("|")})\\b`, "g"), " NODE");
}

/** A line with only `…` stands for any number of lines. Elsewhere, `…` is a part of one line. */
function patternOf(shown: string): RegExp {
  const literal = masked(shown).replaceAll(/[$()*+.?[\\\]^{|}]/g, "\\$&");
  return new RegExp(`^${literal.replaceAll(/^…\n/gm, "(?:.*\n)*").replaceAll("…", ".*")}$`);
}

function exitCodeOf(command: string, shown: string): number {
  if (command.startsWith("orch plan")) return 2;
  return /^Error: /m.test(shown) ? 1 : 0;
}

test("the tutorial works as it is written", { timeout: 600_000 }, async ({ annotate }) => {
  expect(STEPS.filter(({ groups }) => groups?.["power"] !== undefined)).toHaveLength(2);
  await machines.start(PROGRAMS);
  await Promise.all(machines.all.map(importImages));
  for (const machine of machines.all) limits.set(machine, new MemoryLimit(machine.name, 256));
  let token = "";
  for (const { groups: { prompt, command = "", shown = "", plug, power } = {} } of STEPS) {
    const machine = machines.at(Number(prompt ?? plug));
    const check = async (): Promise<void> => {
      const { code, output } = await type(machine, standIn(command), token);
      expect({ command, code, output: masked(output) }).toEqual({
        command,
        code: exitCodeOf(command, shown),
        output: expect.stringMatching(patternOf(shown)),
      });
      if (command === "orch node token") token = output.trim();
    };
    if (power === "off") await machine.powerOff();
    else if (power === "on") await machine.boot();
    else if (REPEATED.has(command)) await vi.waitFor(check, { timeout: 90_000, interval: 1_000 });
    else await check();
  }
  expect(token).not.toBe("");
  const uses = [...limits.values()].map((limit) => limit.use());
  await annotate(`Peaks in MiB: ${uses.map(({ peakMib }) => peakMib).join(", ")}`);
  expect(uses.map(({ peakMib, kills }) => [peakMib > 30, kills])).toEqual(
    uses.map(() => [true, 0]),
  );
});
