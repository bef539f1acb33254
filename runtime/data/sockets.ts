import { fault, OrchError } from "../../lib/errors.ts";
import { dataHome } from "../../state/tasks/volume.ts";
import type { ContainerSpec } from "../engine.ts";
import { isWithin } from "./paths.ts";
import { runTool } from "./tools.ts";

/** Sockets are near the top of a folder, and a media library must not be walked whole. */
const DEPTH = "3";
const SEARCH_MS = 120_000;

/**
 * Throws OrchError `engine-refused` if a path that a clone shares with its original has a socket.
 * A read-only mount does not keep a client from writing through one.
 */
export async function requireNoSocket({
  job,
  slot,
  volumes,
}: Pick<ContainerSpec, "job" | "slot" | "volumes">): Promise<void> {
  for (const mount of volumes) {
    if (mount.kind !== "bind" || isWithin(mount.source, dataHome(job))) continue;
    const search = ["-H", mount.source, "-maxdepth", DEPTH, "-type", "s", "-print", "-quit"];
    const socket = await runTool(["find", ...search], AbortSignal.timeout(SEARCH_MS), [0, 1]);
    if (socket === "") continue;
    const message = `${slot} cannot be isolated, because it could reach the socket ${socket.trim()}`;
    const hint = "Make the clone with `--without SERVICE`, or keep the socket in a named volume.";
    throw new OrchError(fault("engine-refused", message, hint));
  }
}
