import { ARTIFACT_ROUTES } from "../../../contract/artifacts.ts";
import { scopeOf } from "../../features/artifacts/scopes.ts";
import { handlersOf, json } from "../call.ts";
import { jsonStream } from "./streams.ts";

export const ARTIFACT_HANDLERS = handlersOf(ARTIFACT_ROUTES, {
  findArtifacts: async ({ body, cluster }, { backend }) =>
    json(await backend.uploads.find(body, scopeOf(cluster.token))),
  uploadBlob: async ({ params: { upload, hash }, query, bytes, cluster }, { backend }) => {
    const scope = scopeOf(cluster.token);
    return json({ bytes: await backend.uploads.write(upload, hash, query.offset, bytes, scope) });
  },
  putArtifact: ({ body, cluster }, { backend }) =>
    jsonStream(() => backend.uploads.put(body, scopeOf(cluster.token)), cluster.left()),
  listImages: async (_call, { backend }) => json(await backend.images.list()),
  deleteImage: async ({ query }, { backend }) => json(await backend.images.remove(query.name)),
});
