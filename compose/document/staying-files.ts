import { MAX_CONTENT_BYTES } from "./limits.ts";
import type { Problem } from "./problem.ts";
import type { FoundPath, LookAt } from "./travelling-files.ts";
import { textAt, type Tree, valueAt } from "./tree.ts";

/**
 * Warns about relative paths that look like settings but cannot travel, because they are mounted
 * without `:ro`. A mount that says `:rw` or `read_only: false` is meant to be data.
 */
export function stayingFileWarnings(root: Tree, lookAt: LookAt): readonly Problem[] {
  const services = valueAt(root, "services");
  return [...(services?.kind === "map" ? services.entries : [])].flatMap(([name, { value }]) => {
    const volumes = valueAt(value, "volumes");
    const deploy = valueAt(value, "deploy");
    const isGlobal = deploy !== null && textAt(deploy, "mode") === "global";
    return (volumes?.kind === "list" ? volumes.items : []).flatMap((mount) => {
      const source = valueAt(mount, "source");
      if (source?.kind !== "scalar" || source.relative === undefined) return [];
      if ((valueAt(mount, "read_only") ?? valueAt(mount, "x-orch")) !== null) return [];
      const found = lookAt(String(source.value), MAX_CONTENT_BYTES);
      if (!isSettings(found, textAt(mount, "target") ?? "")) return [];
      const others = isGlobal ? ", its tasks on other nodes do not start" : "";
      const message = `${source.relative} is mounted without \`:ro\`, so it counts as data: the service stays on this machine${others}, and an edit takes effect only after \`orch restart\``;
      const hint =
        "With `:ro` it travels with the job, and `orch run` rolls out each edit. If the service writes to it, write `:rw`.";
      return { path: `services.${name}.volumes`, ...source.at, message, hint };
    });
  });
}

/** Programs write to empty files, binary files and most folders, so these are not settings. */
function isSettings(found: FoundPath, target: string): boolean {
  if (found.kind === "file") return found.bytes.length > 0 && !found.bytes.includes(0);
  const isForSettings = /\/etc\/|\.d\/?$/.test(target);
  return found.kind === "folder" && found.files.length > 0 && isForSettings;
}
