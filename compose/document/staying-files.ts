import { someInWords } from "../../lib/words.ts";
import { MAX_CONTENT_BYTES } from "./limits.ts";
import type { Problem } from "./problem.ts";
import { problemAtMount, type RelativeMount } from "./relative-mounts.ts";
import type { FoundPath, LookAt } from "./travelling-files.ts";
import { textAt, type Tree, valueAt } from "./tree.ts";

/**
 * Warns about those of the `mounts` that look like settings but stay on this machine, because they
 * lack `:ro`. A mount that says `:rw` or `read_only: false` is meant to be data. The warnings are
 * equal, so they are printed as one.
 */
export function stayingFileWarnings(
  root: Tree,
  mounts: readonly RelativeMount[],
  lookAt: LookAt,
): readonly Problem[] {
  const settings = mounts.filter(
    ({ tree, path, target }) =>
      (valueAt(tree, "read_only") ?? valueAt(tree, "x-orch")) === null &&
      isSettings(lookAt(path, MAX_CONTENT_BYTES), target),
  );
  const isGlobal = ({ service }: RelativeMount): boolean => {
    const keys = ["services", service, "deploy"];
    const deploy = keys.reduce<Tree | null>((tree, key) => tree && valueAt(tree, key), root);
    return deploy !== null && textAt(deploy, "mode") === "global";
  };
  const globals = [...new Set(settings.filter(isGlobal).map(({ service }) => service))];
  const others =
    globals.length === 0 ? "" : `, tasks of ${someInWords(globals)} on other nodes do not start`;
  const names = [...new Set(settings.map(({ written }) => written))];
  const [verb, each] = names.length === 1 ? ["is", "it"] : ["are", "each"];
  const message = `${someInWords(names)} ${verb} mounted without \`:ro\`, so ${each} counts as data: its service stays on this machine${others}, and an edit takes effect only after \`orch restart\``;
  const hint =
    "With `:ro` it travels with the job, and `orch run` rolls out each edit. If the service writes to it, write `:rw`.";
  return settings.map((mount) => problemAtMount(mount, message, hint));
}

/** Programs write to empty files, binary files and most folders, so these are not settings. */
function isSettings(found: FoundPath, target: string): boolean {
  if (found.kind === "file") return found.bytes.length > 0 && !found.bytes.includes(0);
  const isForSettings = /\/etc\/|\.d\/?$/.test(target);
  return found.kind === "folder" && found.files.length > 0 && isForSettings;
}
