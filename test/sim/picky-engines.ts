import { type Fault, fault } from "../../lib/errors.ts";
import type { EngineStep } from "../../runtime/engine.ts";
import type { SimHost } from "./host.ts";

const JOBS = ["alpha", "beta", "fixed", "once"];
/** The job of drain-drill.ts. */
export const MOVER = "mover";

/**
 * Returns why an engine refuses a step, or null. While `isStorm`, a quarter of the machines lack
 * the image of each of some jobs. Another quarter pass every check, and cannot start the container.
 */
export function refusalOf(host: SimHost, step: EngineStep, isStorm: boolean): Fault | null {
  const container = step.kind === "start" ? host.machine.containers.get(step.task) : undefined;
  const { job = "" } = (step.kind === "create" ? step.spec : container?.spec) ?? {};
  const lot = (JOBS.indexOf(job) + Number(host.id.split("-").at(-1))) % 4;
  const drawn = isStorm && JOBS.includes(job) ? ["create", "start"][lot] : null;
  if (step.kind !== (job === MOVER ? host.refuses : drawn)) return null;
  if (step.kind === "create") return fault("image-missing", "No such image", "");
  return container?.run === 0 ? fault("engine-refused", "The port is taken", "") : null;
}
