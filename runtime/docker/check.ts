import { stat } from "node:fs/promises";
import { fault, OrchError } from "../../lib/errors.ts";
import type { ContainerSpec, EngineStorage } from "../engine.ts";

/**
 * Throws OrchError `engine-refused` if the machine lacks a path or a device that a container needs.
 * Does nothing if the engine sees other files than this process.
 */
export async function requireMachine(storage: EngineStorage, spec: ContainerSpec): Promise<void> {
  const { slot, task, volumes, options } = spec;
  const paths = volumes.flatMap((volume) => (volume.kind === "bind" ? volume.source : []));
  const devices = (options.devices ?? []).flatMap((text) => /^\/[^:]*/u.exec(text)?.[0] ?? []);
  for (const path of [...paths, ...devices]) {
    if (!(await isMissing(path))) continue;
    const folder = await storage.folder();
    if (folder === null || (await isMissing(folder))) return;
    const what = paths.includes(path) ? "path" : "device";
    const message = `${slot} needs the ${what} ${path}, which does not exist on this node`;
    const hint = "Provide it there, or keep the service away from that node with a constraint.";
    throw new OrchError(fault("engine-refused", message, hint, { task }));
  }
}

/** A path that this user may not look at does not count as missing. */
function isMissing(path: string): Promise<boolean> {
  return stat(path).then(
    () => false,
    (error: unknown) => error instanceof Error && "code" in error && error.code === "ENOENT",
  );
}
