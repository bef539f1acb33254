import { GLOBAL_HINT, GLOBAL_REASON, unsavedPaths } from "../../state/data/global-paths.ts";
import { isSavedByDefault } from "../../state/data/protection.ts";
import type { NoticesOf } from "./notice.ts";

/** Backups and snapshots begin to cover the absolute paths that have no setting. */
export const absolutePathNotices: NoticesOf = (job) =>
  job.spec.services.flatMap((service) => {
    const unsaved = unsavedPaths(job, service, "backup").map((path) => ({
      service: service.name,
      message: `no backup is complete without ${path}, but ${GLOBAL_REASON}`,
      hint: GLOBAL_HINT,
    }));
    if (unsaved.length > 0) return unsaved;
    const { backup, snapshot } = service.protection?.find(({ target }) => target === null) ?? {};
    if (backup === false && !snapshot) return [];
    return service.volumes.flatMap((mount) =>
      mount.kind === "bind" && isSavedByDefault({ job, service, mount, target: mount.target })
        ? {
            service: service.name,
            message: `its backups and snapshots cover ${mount.source}, which needs as much room again`,
            hint: "To leave it out, give the mount `x-orch: {backup: false}`.",
          }
        : [],
    );
  });
