import type { ContentSources } from "./contents.ts";
import { quote, valueAt, type Tree } from "./tree.ts";

/** Finds mounts that were written for Windows. On Linux, `D:\shop` is the name of a folder. */

const DRIVE_OR_SHARE = /^(?:[A-Za-z]:[\\/]|\\\\)/;
/** `c:/data:ro` is not among these, because it mounts the volume `c`. */
const SHORT_MOUNT = /^(?:[A-Za-z]:\\|\\\\|[A-Za-z]:\/[^:]*:\/)/;

export const WINDOWS_HINT = "Write a path of Linux, such as /srv/shop or ./shop.";

export function isWindowsPath(path: string): boolean {
  return DRIVE_OR_SHARE.test(path);
}

export function windowsMessage(path: string): string {
  return `${quote(path)} is a path of Windows, but nodes have no drive letters or shares`;
}

/** Takes a merged document, because a later file may replace a mount. */
export function checkWindowsPaths(root: Tree, sources: ContentSources): void {
  for (const [name, service] of entriesAt(root, "services")) {
    const mounts = valueAt(service, "volumes");
    for (const [index, mount] of (mounts?.kind === "list" ? mounts.items : []).entries()) {
      const path = `services.${name}.volumes[${String(index)}]`;
      if (mount.kind !== "scalar") checkSource(valueAt(mount, "source"), path, sources);
      else if (SHORT_MOUNT.test(mount.source)) {
        const message = windowsMessage(mount.source);
        sources.reading.problems.addUnreadable(path, mount.at, message, WINDOWS_HINT);
      }
    }
  }
  for (const [name, volume] of entriesAt(root, "volumes")) {
    const options = valueAt(volume, "driver_opts");
    checkSource(options && valueAt(options, "device"), `volumes.${name}.driver_opts`, sources);
  }
}

function entriesAt(root: Tree, section: string): readonly (readonly [string, Tree])[] {
  const map = valueAt(root, section);
  return map?.kind === "map" ? [...map.entries].map(([name, { value }]) => [name, value]) : [];
}

function checkSource(source: Tree | null, path: string, { files, reading }: ContentSources): void {
  if (source?.kind !== "scalar" || source.relative === undefined) return;
  const { relative, at } = source;
  if (isWindowsPath(relative)) {
    // If a folder with this name exists, an earlier run may have put data into it.
    if (files.read(source.source, 0).kind === "missing")
      return reading.problems.add(path, at, windowsMessage(relative), WINDOWS_HINT);
    const message = `${windowsMessage(relative)}, so it means ${source.source}`;
    reading.warnings.add(path, at, message, WINDOWS_HINT);
  } else if (relative.includes("\\")) {
    const message = `a backslash separates no folders on Linux, so this means ${source.source}`;
    reading.warnings.add(path, at, message, "Write / instead.");
  }
}
