import { DockerDriver } from "../../runtime/docker/driver.ts";
import { type DockerEngine, startDockerEngine } from "../fixtures/docker-engine.ts";
import { ownerOf } from "../fixtures/owner.ts";
import type { EngineSetup } from "./engine.ts";

const shell = (script: string): readonly string[] => ["/bin/sh", "-c", script];

/**
 * Shell commands for containers and processes. They handle SIGTERM themselves, because the first
 * process of a container ignores the signals that it does not handle.
 */
export const shellCommands: EngineSetup["commands"] = {
  exit: (code, afterMs) => shell(`sleep ${afterMs / 1000}; exit ${code}`),
  forever: shell("trap 'exit 143' TERM; while :; do sleep 0.1; done"),
  stubborn: shell("trap '' TERM; echo up; while :; do sleep 0.1; done"),
  print: (text) => shell(`trap 'exit 143' TERM; echo '${text}'; while :; do sleep 0.1; done`),
  printVariable: (name) => shell(`echo "$${name}"; while :; do sleep 0.1; done`),
  checks: { pass: ["CMD", "true"], fail: ["CMD-SHELL", "echo no answer; exit 7"] },
};

let engine: DockerEngine;

export const dockerSetup: EngineSetup = {
  name: "docker",
  prepare: async () => {
    engine = await startDockerEngine();
    await engine.importBusybox("orch-test/busybox:1");
    return () => engine.stop();
  },
  // Use special ids, because other tests may use the same engine at the same time.
  open: (node) =>
    new DockerDriver({
      address: engine.address,
      ...ownerOf(`compliance-${node}`),
    }),
  image: "orch-test/busybox:1",
  commands: shellCommands,
  missing: { change: { image: "orch-test/missing:1" }, code: "image-missing" },
  publishes: true,
};
