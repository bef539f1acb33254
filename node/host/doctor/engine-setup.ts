import { z } from "zod";
import type { Finding } from "../../../contract/doctor.ts";
import type { EnginePresence } from "../../../runtime/docker/presence.ts";
import { installCommand } from "./distribution.ts";
import { note, problem } from "./finding.ts";

const MEMORY_HINT =
  "Add `cgroup_enable=memory` to the kernel's command line (/boot/firmware/cmdline.txt on a Raspberry Pi), and reboot. A rootless engine needs control groups version 2.";

const infoSchema = z.object({
  DockerRootDir: z.string().catch(""),
  MemoryLimit: z.boolean().catch(true),
});

/** Finds what an engine that answers cannot do. Throws the client's errors. */
export async function checkEngineSetup(
  engine: EnginePresence | null,
  hasOverlay: boolean,
): Promise<Finding[]> {
  // Only Docker has an id. Podman needs seconds to describe itself.
  if (engine?.kind !== "there" || engine.id === null) return [];
  const { connect } = await import("../../../runtime/docker/client.ts");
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
    const message = "The engine cannot limit memory, so the memory limits of tasks have no effect";
    findings.push(note("engine", message, null, MEMORY_HINT));
  }
  return findings;
}
