import { lstatSync, realpathSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import type { Build } from "../../compose/build/build.ts";
import type { Files } from "../../compose/document/files.ts";
import { isRemoteContext } from "../../compose/document/paths.ts";
import { fault, OrchError, orNull } from "../../lib/errors.ts";
import { IMAGE_CONTEXT, mapPaths } from "../build/paths.ts";
import { MACHINE_FILES } from "../submit/compose-files.ts";
import { choosesFrontend } from "../build/inputs.ts";

/*
 * A node's runner reads files that strangers have written, with the node's own rights. So each path
 * that they name must stay in their folder, also through links. Nothing changes that folder while
 * the runner works, so no check can race.
 */

export const OUTSIDE = "it is outside the repository";

/** A path that does not exist counts as where it would be. */
export function isInside(root: string, path: string): boolean {
  const real = orNull(() => realpathSync.native(path));
  if (real !== null) return `${real}${sep}`.startsWith(`${realpathSync.native(root)}${sep}`);
  const isBrokenLink = orNull(() => lstatSync(path).isSymbolicLink()) === true;
  return !isBrokenLink && dirname(path) !== path && isInside(root, dirname(path));
}

export function confinedFiles(root: string): Files {
  return {
    home: "/nonexistent",
    read: (path, maxBytes) =>
      isInside(root, path)
        ? MACHINE_FILES.read(path, maxBytes)
        : { kind: "unreadable", reason: OUTSIDE },
    nameOf: (path) => relative(root, path),
  };
}

/** These reach nothing of the builder. An argument without a value would read a variable there. */
const HARMLESS = [
  /^--(?:label|target|no-cache-filter|add-host|shm-size|ulimit|provenance|sbom|file)=/,
  /^--(?:no-cache|network=(?:none|default))$/,
  /^--(?:build-arg|build-context)=[^=]+=/,
  /^--cache-from=(?:type=registry,ref=)?[^=,"]+$/,
  /^--secret="id=[^"]*","(?:src=[^"]*|env=ORCH_BUILD_SECRET_\d+)"$/,
];
const PRIVILEGED = /^--(?:network|allow)=[\w.-]+$/;
/** Docker and orch read these beside a context or a Dockerfile. */
const COMPANIONS = ["Dockerfile", "dockerfile", ""].flatMap((name) =>
  ["", ".dockerignore", ".containerignore"].map((ending) => name + ending),
);

/** Throws OrchError `forbidden` if a build would reach the builder's files, keys or network. */
export function requireConfined(build: Build, root: string, isPrivileged: boolean): void {
  const refuse = (reason: string, hint = "", details = {}): never => {
    const message = `Cannot build ${build.service} on a node: ${reason}`;
    throw new OrchError(fault("forbidden", message, hint, details));
  };
  for (const flag of build.flags.filter((each) => !HARMLESS.some((form) => form.test(each)))) {
    const [name] = flag.split("=");
    if (!PRIVILEGED.test(flag))
      refuse(`its ${name} would use files or keys of that node`, "Remove that key of `build`.");
    if (!isPrivileged)
      refuse(`its ${flag} needs the grant privileged`, "", { grants: ["privileged"] });
  }
  if (Object.keys(build.environment).some((name) => !/^ORCH_BUILD_SECRET_\d+$/.test(name)))
    refuse("it sets a variable of the builder");
  const files = build.flags.filter((flag) => flag.startsWith("--file="));
  if (files.length + Number(build.inline !== null) > 1) refuse("it has more than one Dockerfile");
  const foreign = [
    build.context,
    ...build.flags.flatMap((flag) => /^--build-context=[^=]+=(.*)$/s.exec(flag)?.[1] ?? []),
  ].filter((place) => isRemoteContext(place) && !place.startsWith(IMAGE_CONTEXT));
  if (foreign.some((place) => !place.startsWith("https://")))
    refuse("a context that is not a folder must have an https address");
  // Docker's older builder clones such a context itself, and follows the links in it.
  if (isRemoteContext(build.context)) refuse("its context is not a folder", "Make it a submodule.");
  mapPaths(build, (path, kind) => {
    const beside =
      kind === "context"
        ? COMPANIONS.map((name) => join(path, name))
        : [".dockerignore", ".containerignore"].map((ending) => path + ending);
    if (kind === "dockerfile") beside.push(join(dirname(path), "dockerfile"));
    if (!path.startsWith("/") || [path, ...beside].some((each) => !isInside(root, each)))
      refuse(`${relative(root, path) || "its context"} leads outside the repository`);
    return path;
  });
  // Such a program can open the cache mounts of every job.
  if (!isPrivileged && choosesFrontend(build))
    refuse(
      "its `# syntax` needs the grant privileged",
      "Or use `# syntax=docker/dockerfile:1`, without a digest.",
      { grants: ["privileged"] },
    );
}
