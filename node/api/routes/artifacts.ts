import { ARTIFACT_ROUTES } from "../../../contract/artifacts.ts";
import { scopeOf } from "../../features/artifacts/scopes.ts";
import { handlersOf, json, requireLevel5 } from "../call.ts";
import { jsonStream } from "./streams.ts";
import { z } from "zod";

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
  listOutdatedImages: async ({ cluster }, { backend }) => {
    requireLevel5(backend);
    const { body } = await cluster.read({ kind: "jobs" });
    const names = z
      .array(z.object({ name: z.string() }))
      .parse(body)
      .map(({ name }) => name);
    return json(await backend.imageNews(names, cluster.left()));
  },
  deleteImage: async ({ query }, { backend }) => json(await backend.images.remove(query.name)),
});
