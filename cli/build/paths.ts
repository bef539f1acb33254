import type { Build } from "../../compose/build/build.ts";
import { isRemoteContext } from "../../compose/document/paths.ts";

export const IMAGE_CONTEXT = "docker-image://";

type Kind = "context" | "dockerfile" | "secret";

/** Returns the build with other paths for all the files and folders that it names. */
export function mapPaths(build: Build, change: (path: string, kind: Kind) => string): Build {
  const context = (place: string): string =>
    isRemoteContext(place) ? place : change(place, "context");
  const flags = build.flags.map((flag) =>
    flag
      .replace(/(?<=^--file=).*/s, (path) =>
        isRemoteContext(build.context) ? path : change(path, "dockerfile"),
      )
      .replace(/(?<=^--build-context=[^=]+=).*/s, context)
      .replace(/(?<=^--secret="id=[^"]*","src=)[^"]*(?="$)/s, (path) => change(path, "secret")),
  );
  return { ...build, context: context(build.context), flags };
}
