import { spawnSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { BlobView } from "../../contract/artifacts.ts";
import { runProgram } from "../../io/programs.ts";
import { hashOfFile } from "../../runtime/blobs.ts";
import type { SavedBlob } from "../../runtime/docker/images/archive.ts";
import { withCleanup } from "../cleanup.ts";
import type { OwnDetails } from "./inspected.ts";
import { Receiver } from "./receiver.ts";

/* Gets only the layers that the cluster lacks out of the user's engine. See decision 0080. */

/** `docker save` writes so many bytes in about the time that a push needs to begin. */
const MIN_KNOWN_BYTES = 16 << 20;
/** The classic store compresses what it pushes, which is about this much slower than to save it. */
const GZIP_FACTOR = 8;
/** No image has this digest, so no registry can answer a pull with one. */
const NO_DIGEST = `sha256:${"0".repeat(64)}`;
/** Podman's versions are far lower. It leaves out the health check when it describes an image. */
const MIN_DOCKER_VERSION = 19;
const CALL_MS = 10_000;

/**
 * Returns what `unpackImage` would, or null if the image must be saved whole. `known`: its layers
 * that the cluster has.
 */
export async function readNewLayers(
  image: OwnDetails,
  folder: string,
  known: readonly BlobView[],
): Promise<readonly SavedBlob[] | null> {
  const knownBytes = known.reduce((sum, { bytes }) => sum + bytes, 0);
  if (knownBytes < MIN_KNOWN_BYTES) return null;
  const wanted = new Set(image.layers).difference(new Set(known.map(({ hash }) => hash)));
  const isWorthIt = image.hasManifest || (image.bytes - knownBytes) * GZIP_FACTOR < knownBytes;
  // The engine would delete an image with the last of its tags.
  if (wanted.size > 0 && !(isWorthIt && image.isTagged)) return null;
  const [isDescribed, paths] = await Promise.all([
    describesAllSettings(),
    wanted.size === 0 ? new Map<string, string>() : push(image, folder, wanted),
  ]);
  if (!isDescribed || !wanted.isSubsetOf(paths)) return null;
  const config = join(folder, "config");
  await writeFile(config, image.config, { mode: 0o600 });
  const layers = image.layers.map((hash) => ({
    hash,
    path: wanted.has(hash) ? (paths.get(hash) ?? null) : null,
  }));
  return [{ hash: await hashOfFile(config), path: config }, ...layers];
}

async function describesAllSettings(): Promise<boolean> {
  const words = ["version", "--format={{.Server.Version}}"];
  const { stdout } = await runProgram("docker", words, { limitMs: CALL_MS });
  return Number.parseInt(stdout, 10) >= MIN_DOCKER_VERSION;
}

/** Has the engine push until the wanted layers are here. Returns the layers that have arrived. */
async function push(
  image: OwnDetails,
  folder: string,
  wanted: ReadonlySet<string>,
): Promise<ReadonlyMap<string, string>> {
  const top = image.layers.at(-1);
  const receiver = new Receiver({ folder, wanted, top, maxBytes: 2 * image.bytes });
  const repository = await receiver.listen();
  if (repository === null) return receiver.paths;
  const docker = (...words: string[]): Promise<unknown> =>
    runProgram("docker", ["image", ...words], { signal: receiver.signal });
  const untag = (): void => {
    // A push that outlives this process would go on to whoever takes the port next.
    receiver.abort();
    const words = ["image", "rm", "--no-prune", repository];
    spawnSync("docker", words, { stdio: "ignore", timeout: CALL_MS });
  };
  try {
    // On another machine or in another network, this port may belong to somebody else.
    await docker("pull", `${repository}@${NO_DIGEST}`);
    if (!receiver.wasReached) return receiver.paths;
    await withCleanup(untag, async () => {
      await runProgram("docker", ["image", "tag", image.id, repository], { limitMs: CALL_MS });
      const flags = image.hasManifest ? [`--platform=${image.platform}`] : [];
      if (image.hasManifest) {
        // This store asks for layers by other hashes. A push without layers brings their list.
        receiver.lacking = new Map();
        await docker("push", "--quiet", ...flags, repository);
        const pairs = receiver.digests.map((each, at) => [each, image.layers[at] ?? ""] as const);
        receiver.lacking = new Map(pairs.filter(([, hash]) => wanted.has(hash)));
      }
      await docker("push", "--quiet", ...flags, repository);
    });
    return receiver.paths;
  } finally {
    // The port stays taken until the engine has given up the push.
    receiver.close();
  }
}
