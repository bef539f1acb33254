import { filesSchema, VOLUME_FILES_ROUTES } from "../../../../contract/data/volume-files.ts";
import { handlersOf } from "../../call.ts";
import { channelAfter } from "../channels.ts";

export const VOLUME_FILES_HANDLERS = handlersOf(VOLUME_FILES_ROUTES, {
  openVolumeFiles: async ({ cluster, params }, { backend }) => {
    // This waits for a manager.
    await cluster.read({ kind: "backup-targets" });
    return channelAfter(filesSchema, (...call) => backend.openFiles(params.name, ...call));
  },
});
