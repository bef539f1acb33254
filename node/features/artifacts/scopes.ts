import { createHash } from "node:crypto";
import type { ArtifactDraft, Manifest } from "../../../contract/artifacts.ts";
import { sum } from "../../../lib/collections.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { TokenRights } from "../../../state/tokens.ts";

/*
 * A client chooses the key of its image, and nothing proves that key. So the artifacts of a
 * `deploy` token get keys and names that nobody else's can have. See decision 0121.
 */

const GIB = 2 ** 30;
/** What one artifact of a token may have, uncompressed. */
export const MAX_SCOPED_BYTES: number = 20 * GIB;
const BYTES_PER_HOUR = 10 * GIB;
/** Each request makes a file, so a small one counts as this much. */
const LEAST_BYTES = 1 << 20;
const HOUR_MS = 3_600_000;
const MAX_NAME = 512;

/**
 * Null for those who may use all artifacts. Tokens with the same rights share a scope, so a renewed
 * token replaces no task.
 */
export function scopeOf(token: TokenRights | null): string | null {
  if (token?.role !== "deploy") return null;
  const rights = JSON.stringify([token.jobs.toSorted(), token.grants.toSorted()]);
  return `token-${hashOf(rights).slice(0, 24)}`;
}

export function scopedKey(scope: string, key: string): string {
  return `sha256:${hashOf(`${scope}\n${key}`)}`;
}

/** Whether a token has sent the artifact. `scope`: only a token with this scope. */
export function isScoped({ name }: Pick<Manifest, "name">, scope?: string): boolean {
  return scope === undefined ? /^token-[0-9a-f]{24}\//.test(name) : name.startsWith(`${scope}/`);
}

/** Throws OrchError `forbidden` for what a token may not send. */
export function scopedDraft(scope: string, draft: ArtifactDraft): ArtifactDraft {
  const { kind, key, blobs, origin, architecture } = draft;
  const name = `${scope}/${draft.name}`.slice(0, MAX_NAME);
  if (origin === "push") {
    const message = "A token with the role deploy may not push an image that all jobs could use";
    const hint = "`orch run` sends the images of your job by itself.";
    throw new OrchError(fault("forbidden", message, hint));
  }
  if (kind === "image") return { ...draft, name, key: scopedKey(scope, key) };
  // The key of a folder is the hash of its only blob, which nodes check.
  if (kind === "folder" && architecture === null && blobs.join() === key) return { ...draft, name };
  const message = "A token with the role deploy may send only the images and folders of its jobs";
  throw new OrchError(fault("forbidden", message, ""));
}

/**
 * Throws OrchError if an artifact is too large, or would change one of the `held`. An admin may
 * have given the job that runs it more rights since.
 */
export function checkScoped(manifest: Manifest, held: readonly Manifest[]): void {
  const { kind, key, architecture, name } = manifest;
  if (sum(manifest.blobs.map(({ bytes }) => bytes)) > MAX_SCOPED_BYTES) throw tooLarge();
  const twins = held.filter((each) => each.key === key && each.architecture === architecture);
  if (kind !== "image" || twins.every((each) => layersOf(each) === layersOf(manifest))) return;
  const message = `The cluster has another image under the key of ${name}`;
  throw new OrchError(fault("conflict", message, "Run the command again."));
}

function layersOf({ blobs }: Manifest): string {
  return blobs.map(({ hash }) => hash).join();
}

export function tooLarge(): OrchError {
  const message = `A token with the role deploy may send no image or folder of over ${MAX_SCOPED_BYTES / GIB} GiB`;
  return new OrchError(fault("too-large", message, "Use a registry."));
}

/** Limits what the tokens of each scope send to one node. */
export class UploadQuota {
  readonly #hours = new Map<string, Readonly<{ endMs: number; bytes: number }>>();

  /** Counts one request. Throws OrchError `too-large` if it would exceed the limit. */
  take(scope: string, bytes: number, nowMs: number): void {
    for (const [each, { endMs }] of this.#hours) if (endMs <= nowMs) this.#hours.delete(each);
    const hour = this.#hours.get(scope) ?? { endMs: nowMs + HOUR_MS, bytes: 0 };
    const total = hour.bytes + Math.max(bytes, LEAST_BYTES);
    if (total > BYTES_PER_HOUR) {
      const message = `A token with the role deploy may send ${BYTES_PER_HOUR / GIB} GiB in an hour`;
      const hint = `Try again in ${Math.ceil((hour.endMs - nowMs) / 60_000)} min, or use a registry.`;
      throw new OrchError(fault("too-large", message, hint));
    }
    this.#hours.set(scope, { ...hour, bytes: total });
  }
}

function hashOf(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}
