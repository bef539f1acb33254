import type { EnginePresence } from "../../../runtime/docker/presence.ts";
import type { NodeFacts } from "../../../state/nodes/node-record.ts";
import { MAX_NODE_VOLUMES } from "../../../state/schemas/nodes/node.ts";
import type { Inbox } from "../../local-node.ts";

/**
 * Returns the volumes that a starting node reports. They must be in its first facts, because a job
 * may be submitted as soon as the node is a member.
 */
export async function volumeFacts(
  docker: EnginePresence | null,
): Promise<Pick<NodeFacts, "volumes">> {
  if (docker?.kind !== "there") return {};
  // The Docker client is large, so it is loaded only if there is an engine.
  const { volumeNames } = await import("../../../runtime/docker/data/volumes.ts");
  const names = await volumeNames(docker.address);
  return names === null ? {} : { volumes: names.slice(0, MAX_NODE_VOLUMES) };
}

/**
 * Tells the core whenever the engine's volumes or Compose projects change. Returns a function that
 * stops the reporting.
 */
export function reportVolumes(
  docker: EnginePresence,
  loop: Inbox,
  log: (line: string) => void,
): () => void {
  const stop = new AbortController();
  let wasCut = false;
  const tell = (names: readonly string[]): void => {
    const isCut = names.length > MAX_NODE_VOLUMES;
    if (isCut && !wasCut)
      log(
        `The engine has ${names.length} named volumes, but new jobs find only the first ${MAX_NODE_VOLUMES}`,
      );
    wasCut = isCut;
    loop.deliver({ kind: "new-facts", facts: { volumes: names.slice(0, MAX_NODE_VOLUMES) } });
  };
  if (docker.kind === "there") {
    void import("../../../runtime/docker/data/volumes.ts").then(({ followVolumes }) =>
      followVolumes(docker.address, tell, stop.signal),
    );
    void import("../../../runtime/docker/data/compose-project.ts").then(({ followProjects }) =>
      followProjects(
        docker.address,
        (composeProjects) => loop.deliver({ kind: "new-facts", facts: { composeProjects } }),
        stop.signal,
      ),
    );
  }
  return () => stop.abort();
}
