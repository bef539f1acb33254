import { existsSync } from "node:fs";
import { userInfo } from "node:os";
import { faultOf } from "../../../lib/errors.ts";
import { engineAddresses } from "../../../runtime/docker/address.ts";
import { ANSWER_MS, askEngines, type EnginePresence } from "../../../runtime/docker/presence.ts";
import type { Finding } from "../../../contract/doctor.ts";
import { hasProgram, run } from "../../features/overlay/command.ts";
import { engineObstacle } from "../../features/overlay/requirements.ts";
import { thisFamily } from "../../features/programs/versions.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { installCommand, serviceCommand } from "./distribution.ts";
import { shellLine } from "../../../lib/shell.ts";
import { note, problem, type Subject } from "./finding.ts";
import { wantsOverlay } from "./overlay.ts";

/** Asks the engine as a node does. Null if a node with these settings uses none. Never rejects. */
export async function findEngine({ driver, worker }: NodeSettings): Promise<EnginePresence | null> {
  if (!worker || (driver !== null && driver !== "docker")) return null;
  try {
    return await askEngines(engineAddresses(process.env), ANSWER_MS);
  } catch (error) {
    return { kind: "away", reason: faultOf(error).message };
  }
}

export function checkEngine({ settings }: Subject, engine: EnginePresence | null): Finding[] {
  if (engine?.kind === "away") return [whyAway(engine.reason)];
  const unfit = wantsOverlay(settings) ? engineObstacle(engine) : null;
  if (unfit === null) return [];
  const message = `The node cannot take part in the overlay, because ${unfit.reason}`;
  return [note("engine", message, installDocker(), unfit.hint)];
}

/** Without this module Docker does not start, and systemd does not say why. */
export async function checkDockerModule(engine: EnginePresence | null): Promise<Finding[]> {
  const fix = thisFamily()?.addModules;
  if (engine?.kind !== "away" || fix === undefined || !hasProgram("modprobe")) return [];
  // A container has no module files, but its host may have loaded the module.
  if (existsSync("/sys/module/xt_addrtype")) return [];
  const message = "The kernel lacks the module xt_addrtype, which Docker needs";
  const hint = `If that package is no longer offered, run \`${installCommand(["kernel"])}\`, and reboot.`;
  return run("modprobe", ["-n", "xt_addrtype"]).then(
    () => [],
    () => [problem("kernel", message, fix, hint)],
  );
}

function whyAway(reason: string): Finding {
  const message = `No Docker engine answers: ${reason}`;
  if (reason.includes("EACCES")) {
    const fix = `usermod -aG docker ${shellLine([userInfo().username])}`;
    return problem("engine", message, fix, "Then log in again. Or run orch as root.");
  }
  const host = process.env["DOCKER_HOST"] ?? "";
  const hint = host === "" ? "" : `DOCKER_HOST is ${host}. Correct it if the engine is elsewhere.`;
  if (hasProgram("dockerd")) {
    const isStopped = /does not exist|ECONNREFUSED/.test(reason);
    const fix = serviceCommand(isStopped ? "start" : "restart", "docker");
    return problem("engine", message, fix, hint);
  }
  if (hasProgram("podman"))
    return problem("engine", message, "systemctl enable --now podman.socket", hint);
  const other = "A node that shall run only processes needs --driver process.";
  return problem("engine", message, installDocker(), hint || other);
}

function installDocker(): string {
  return `${installCommand(["docker.io"])} && ${serviceCommand("start", "docker")}`;
}
