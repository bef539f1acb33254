import { someInWords } from "../../lib/words.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { Notice } from "./notice.ts";

/** Names the relative paths that stay on a node, and that get the files of a later `orch run`. */
export function editNotices({ spec }: Pick<Job, "spec">): readonly Notice[] {
  return spec.services.flatMap(({ name, volumes }) => {
    const paths = volumes.flatMap((volume) =>
      volume.kind === "bind" && !volume.shared ? (volume.relative ?? []) : [],
    );
    if (paths.length === 0) return [];
    const message = `gets your files of ${someInWords(paths)} with each \`orch run\` from another machine, unless git ignores them`;
    const hint = "To send none, give the mount `x-orch: {copy: none}`.";
    return { service: name, message, hint };
  });
}
