import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MemoryDriver } from "../../runtime/memory/driver.ts";
import type { MemoryMachine } from "../../runtime/memory/engine.ts";
import { memoryMachine } from "../../runtime/memory/engine.ts";
import { PROCESS_LOG_BOUND, ProcessDriver } from "../../runtime/process/driver.ts";
import { dockerSetup, shellCommands } from "../compliance/engine-setups.ts";
import { engineSuite } from "../compliance/engine.ts";
import { ownerOf } from "../fixtures/owner.ts";

const machines = new Map<string, MemoryMachine>();

engineSuite({
  name: "memory",
  prepare: () => Promise.resolve(() => Promise.resolve()),
  open: (node) => {
    const machine = machines.get(node) ?? memoryMachine();
    machines.set(node, machine);
    return new MemoryDriver(machine, ownerOf(node));
  },
  image: "busybox",
  commands: {
    exit: (code, afterMs) => ["exit", String(code), "after", String(afterMs)],
    forever: ["serve"],
    stubborn: ["stubborn"],
    print: (text) => ["print", text],
    printVariable: (name) => ["env", name],
    checks: { pass: ["CMD", "pass"], fail: ["CMD", "fail"] },
  },
  missing: { change: { image: "missing" }, code: "image-missing" },
  publishes: true,
});

let dataDir = "";

engineSuite({
  name: "process",
  prepare: () => {
    dataDir = mkdtempSync(join(tmpdir(), "orch-process-"));
    return Promise.resolve(() =>
      Promise.resolve(rmSync(dataDir, { recursive: true, force: true })),
    );
  },
  open: (node) =>
    new ProcessDriver({
      dataDir: join(dataDir, node),
      logBound: PROCESS_LOG_BOUND,
      owner: ownerOf(`compliance-${node}`),
    }),
  image: null,
  commands: shellCommands,
  missing: { change: { command: ["missing-program"] }, code: "engine-refused" },
  publishes: false,
});

engineSuite(dockerSetup);
