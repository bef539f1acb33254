import { filesSchema, VOLUME_FILES_ROUTES } from "../../../contract/volume-files.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { LINEAGE_LEVEL } from "../../../state/data/records.ts";
import { handlersOf } from "../call.ts";
import { channelAfter } from "./channels.ts";

export const VOLUME_FILES_HANDLERS = handlersOf(VOLUME_FILES_ROUTES, {
  openVolumeFiles: async ({ cluster, params }, { backend }) => {
    // This waits for a manager.
    await cluster.read({ kind: "backup-targets" });
    if (backend.featureLevel >= LINEAGE_LEVEL)
      return channelAfter(filesSchema, (...call) => backend.openFiles(params.name, ...call));
    const message = `Single files need feature level ${LINEAGE_LEVEL}`;
    const hint = "Run `orch cluster upgrade`, and then `orch cluster finalize`.";
    throw new OrchError(fault("too-old", message, hint));
  },
});
