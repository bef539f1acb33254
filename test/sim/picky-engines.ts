import { type Fault, fault } from "../../lib/errors.ts";
import type { EngineStep } from "../../runtime/engine.ts";
import type { SimHost } from "./host.ts";

const JOBS = ["alpha", "beta", "fixed", "once"];

/**
 * Returns why an engine refuses a step, or null. For each of some jobs, a quarter of the machines
 * lack the image. Another quarter pass every check, and then cannot start the container.
 */
export function refusalOf({ id, machine }: SimHost, step: EngineStep): Fault | null {
  const container = step.kind === "start" ? machine.containers.get(step.task) : undefined;
  const spec = step.kind === "create" ? step.spec : container?.spec;
  const job = JOBS.indexOf(spec?.job ?? "");
  if (job === -1) return null;
  const lot = (job + Number(id.split("-").at(-1))) % 4;
  if (lot === 0 && step.kind === "create") return fault("image-missing", "No such image", "");
  return lot === 1 && container?.run === 0
    ? fault("engine-refused", "The port is taken", "")
    : null;
}
