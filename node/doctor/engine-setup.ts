import type { Finding } from "../../contract/doctor.ts";
import type { EnginePresence } from "../../runtime/docker/presence.ts";
import { installCommand } from "./distribution.ts";
import { note, problem } from "./finding.ts";

/** Finds what an engine that answers cannot do. Throws the client's errors. */
export async function checkEngineSetup(
  engine: EnginePresence | null,
  hasOverlay: boolean,
): Promise<Finding[]> {
  // Only Docker has an id. Podman needs seconds to describe itself.
  if (engine?.kind !== "there" || engine.id === null) return [];
  const { connect } = await import("../../runtime/docker/client.ts");
  const { infoSchema, MEMORY_HINT } = await import("../../runtime/docker/engine-settings.ts");
  const { DockerRootDir, MemoryLimit } = infoSchema.parse(await connect(engine.address).info());
  const findings: Finding[] = [];
  if (DockerRootDir.startsWith("/var/snap/")) {
    const message = "Docker comes from snap, so it cannot give the node's files to containers";
    // This is no `fix`, because `orch node add` runs those.
    const hint = `Save its volumes, which \`snap remove docker\` deletes. Then remove it, and run \`${installCommand(["docker.io"])}\`.`;
    // In the overlay, every container gets its resolv.conf from the node.
    findings.push((hasOverlay ? problem : note)("engine", message, null, hint));
  }
  if (!MemoryLimit) {
    const message = "The engine cannot limit memory, so it refuses tasks with a memory limit";
    findings.push(note("engine", message, null, MEMORY_HINT));
  }
  return findings;
}
