import { ARTIFACT_ROUTES } from "../../../contract/artifacts.ts";
import { handlersOf, json } from "../call.ts";
import { jsonStream } from "./streams.ts";

export const ARTIFACT_HANDLERS = handlersOf(ARTIFACT_ROUTES, {
  findArtifacts: async ({ body }, { backend }) => json(await backend.uploads.find(body)),
  uploadBlob: async ({ params: { upload, hash }, query, bytes }, { backend }) =>
    json({ bytes: await backend.uploads.write(upload, hash, query.offset, bytes) }),
  putArtifact: ({ body, cluster }, { backend }) =>
    jsonStream(() => backend.uploads.put(body), cluster.left()),
  listImages: async (_call, { backend }) => json(await backend.images.list()),
  deleteImage: async ({ query }, { backend }) => json(await backend.images.remove(query.name)),
});
