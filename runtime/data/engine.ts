import { fault, OrchError } from "../../lib/errors.ts";
import type { DataEngine } from "../docker/data/data-engine.ts";
import type { DataHost } from "./work.ts";

/** Throws OrchError `engine-unavailable` if the node has no Docker engine. */
export async function engineOf(host: Pick<DataHost, "docker">): Promise<DataEngine> {
  const address = host.docker();
  if (address === null) {
    const message = "The node has no Docker engine, so it cannot reach volumes";
    throw new OrchError(fault("engine-unavailable", message, "Start Docker on that node."));
  }
  // The Docker client is large, so it is loaded only if there is an engine.
  const loaded = await import("../docker/data/data-engine.ts");
  return new loaded.DataEngine(address);
}
