import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { since } from "../state/schemas/levels.ts";
import { count, named, shape, time } from "./common.ts";
import { listOf, one, read, route } from "./route.ts";

/* Images, folders and packages that the nodes keep as files, outside the log. See decision 0080. */

/** Docker allows about 127 layers. */
export const MAX_BLOBS = 256;
export const MAX_PIECE_BYTES: number = 8 << 20;

export const hashSchema = z.string().regex(/^sha256:[0-9a-f]{64}$/, "must be a SHA-256 hash");
const keySchema = z.string().regex(/^sha\d{3}:[0-9a-f]{64,128}$/, "must be a hash");
const nameSchema = z.string().min(1).max(512);
const uploadSchema = z.uuid().describe("Chosen by the client, anew for each artifact");

const blobSchema = shape("Blob", {
  hash: hashSchema.describe("Of the uncompressed bytes"),
  bytes: count.describe("Uncompressed"),
  storedBytes: count,
  storedHash: since(
    5,
    hashSchema.optional().describe("Of the stored bytes, on the node that has unpacked them"),
  ),
});
export interface BlobView extends DataOf<typeof blobSchema> {}

const aboutSchema = z.object({
  kind: z.enum(["image", "folder", "package"]),
  name: nameSchema,
  key: keySchema.describe("What jobs call it. The architectures of one image share it"),
  architecture: z.string().max(32).nullable().describe("As Node.js names it, such as x64"),
  createdMs: z.number().nullable().describe("When the image was built"),
  origin: z.enum(["push", "job"]).describe("push: later jobs find the image by its name"),
});
export interface ArtifactAbout extends DataOf<typeof aboutSchema> {}

export const manifestSchema = shape("Manifest", {
  ...aboutSchema.shape,
  blobs: z.array(blobSchema).min(1).max(MAX_BLOBS).describe("An image: configuration, then layers"),
  origin: z
    .enum([...aboutSchema.shape.origin.options, "engine"])
    .describe("engine: a node has exported it"),
  addedAtMs: z.number(),
});
export interface Manifest extends DataOf<typeof manifestSchema> {}

export const holdingsSchema = shape("Holdings", {
  manifests: z.array(manifestSchema),
  blobs: z.array(blobSchema),
});
export interface HoldingsView extends DataOf<typeof holdingsSchema> {}

const draftSchema = z.strictObject({
  ...aboutSchema.shape,
  blobs: z.array(hashSchema).min(1).max(MAX_BLOBS),
  upload: uploadSchema,
});
export interface ArtifactDraft extends DataOf<typeof draftSchema> {}

const copySchema = shape("ArtifactCopy", {
  node: z.string().describe("The node's name"),
  state: z.enum(["copying", "stored", "failed"]),
  doneBytes: count,
  totalBytes: count,
  message: z.string().describe("Why the copy has failed"),
});
export interface CopyView extends DataOf<typeof copySchema> {}

const storingSchema = shape("Storing", {
  isDone: z.boolean().describe("True in the last line: enough nodes have it on their disks"),
  copies: z.array(copySchema),
});
export interface StoringView extends DataOf<typeof storingSchema> {}

export const imageViewSchema = shape("Image", {
  name: z.string(),
  key: z.string(),
  architecture: z.string().nullable(),
  isPulled: z.boolean().describe("Whether a registry has it too"),
  isNeeded: z.boolean().describe("Whether a job runs it, or would after a rollback"),
  jobs: z.array(z.string()),
  holders: z.array(z.string()).describe("The names of the nodes that have it on their disks"),
  storedBytes: count,
  addedAt: time.nullable().describe("Null if no node holds it"),
  message: z.string().describe("Why it has too few holders"),
});
export interface ImageView extends DataOf<typeof imageViewSchema> {}

export const imageRemovalSchema = shape("ImageRemoval", {
  removed: z.array(imageViewSchema),
  kept: z.array(imageViewSchema).describe("Images with this name that a job needs"),
});
export interface ImageRemovalView extends DataOf<typeof imageRemovalSchema> {}

export const outdatedSchema = shape("OutdatedImage", {
  job: z.string(),
  service: z.string(),
  image: z.string(),
  hasMoved: z.boolean().describe("Whether its tag stands for another image now"),
  newer: z
    .array(z.string())
    .describe("The newest tag of the same form with the same first number, and the newest one"),
  failure: z.string().nullable().describe("Why it was not checked"),
});
export interface OutdatedView extends DataOf<typeof outdatedSchema> {}

export const ARTIFACT_ROUTES = {
  findArtifacts: route({
    method: "POST",
    path: "/v1/artifacts/find",
    summary: "Says which of these artifacts and blobs the cluster has",
    body: z.strictObject({
      keys: z.array(keySchema).max(MAX_BLOBS),
      blobs: z.array(hashSchema).max(MAX_BLOBS),
    }),
    answer: one(holdingsSchema),
  }),
  uploadBlob: route({
    method: "PUT",
    path: "/v1/uploads/{upload}/{hash}",
    summary: "Takes a piece of a blob, which may be compressed with gzip or zstd",
    params: z.strictObject({ upload: uploadSchema, hash: hashSchema }),
    query: z.strictObject({ offset: z.coerce.number().int().min(0) }),
    maxBytes: MAX_PIECE_BYTES,
    answer: one(named("Upload", z.object({ bytes: count }))),
    faults: ["not-found", "too-large"],
  }),
  putArtifact: route({
    method: "POST",
    path: "/v1/artifacts",
    summary: "Checks the blobs that this node was sent, and copies the artifact to its holders",
    body: draftSchema,
    answer: { kind: "lines", schema: storingSchema },
    faults: ["not-found", "too-large", "unreachable"],
  }),
  listImages: read({
    path: "/v1/images",
    summary: "Lists the images that nodes hold, and those that jobs need",
    query: z.strictObject({}),
    answer: listOf(imageViewSchema),
    faults: ["no-manager", "unreachable"],
  }),
  listOutdatedImages: read({
    path: "/v1/images/outdated",
    summary: "Lists the services whose registries have a newer image; changes nothing",
    answer: listOf(outdatedSchema),
    faults: ["too-old", "no-manager", "unreachable"],
  }),
  deleteImage: route({
    method: "DELETE",
    path: "/v1/images",
    summary: "Deletes the images with a name or key from their holders, unless a job needs them",
    query: z.strictObject({ name: nameSchema }),
    headers: ["orch-timeout"],
    answer: one(imageRemovalSchema),
    faults: ["not-found", "conflict", "no-manager", "unreachable"],
  }),
};
