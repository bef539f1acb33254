import { randomBytes, randomUUID } from "node:crypto";
import { link, mkdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { z } from "zod";
import { type Manifest, manifestSchema } from "../../../contract/artifacts.ts";
import { type Credentials, credentialsSchema } from "../../../contract/data/backups.ts";
import { replaceFile } from "../../../io/files.ts";
import { pollUntil } from "../../../io/waits.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Work } from "../../../runtime/data/work.ts";
import { backupSealer, openedBackup } from "../../../runtime/local/sealed-backup.ts";
import { KEY_BYTES, openBackup, seal } from "../../../runtime/local/sealing.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { SnapshotError } from "../../../state/collections/snapshot-error.ts";
import type { OrderOf } from "../../../state/data/records.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { backupTargetSchema } from "../../../state/schemas/services/protection.ts";
import { BackupReader } from "../../../state/snapshot/backup.ts";
import { idOf, storedBytesOf } from "../artifacts/manifest.ts";
import type { Held } from "../artifacts/plan.ts";
import { namedBy, type Want, wantsOf } from "../artifacts/wants.ts";
import {
  type BackupParts,
  folderOf,
  MANAGER_MS,
  storedCredentials,
  type TaskContext,
} from "./context.ts";
import { saveSnapshot } from "./repository.ts";
import { type Access, restic, withoutLabels } from "./restic.ts";
import type { Snapshot } from "./snapshots.ts";
import { signatureOf } from "./writers.ts";

/*
 * The snapshot of the cluster's state:
 *
 *     backup.jsonl   what `orch cluster backup` writes, with the secrets; sealed from level 5 on
 *     index.json     see `indexSchema`
 *     blobs/HASH     the files of the images and folders that no registry has
 */

/** How long a backup waits for an image that a node is still copying from its engine. */
const EXPORT_MS = 600_000;

const indexSchema = z.object({
  /** It opens the backup and its secrets. The repository's password protects it. */
  key: z.string(),
  /** The name of the target that has got this snapshot. */
  target: z.string(),
  targets: z.array(z.object({ target: backupTargetSchema, sealed: z.string() })),
  manifests: z.array(manifestSchema),
  /** The images and folders that no node had. */
  lacking: z.array(z.string()),
});

export interface SavedState extends DataOf<typeof indexSchema> {
  readonly snapshot: Snapshot;
  readonly lines: readonly string[];
  readonly state: ClusterState;
}

/** Returns the names of the images and folders that it could not save. */
export async function uploadState(
  parts: BackupParts,
  access: Access,
  { target, dateMs, isExtra }: OrderOf<"upload">,
  progress: Work["progress"],
): Promise<readonly string[]> {
  const [{ artifacts, backups, loop }, { signal }] = [parts, access];
  const [folder, keyBytes] = [folderOf(parts, `state-${target.name}`), randomBytes(KEY_BYTES)];
  const key = keyBytes.toString("base64url");
  const lines = await Array.fromAsync(backups.take({ key, salt: "none" }, MANAGER_MS, signal));
  const state = await stateIn(lines);
  if (loop.node.replica.state.backupTargets.get(target.name)?.restoring)
    throw new OrchError(fault("conflict", "A restore of the cluster has begun meanwhile", ""));
  const targets = [...loop.node.replica.state.backupTargets.values()].map((each) => {
    const credentials = Buffer.from(JSON.stringify(storedCredentials(parts, each.name)));
    return { target: each, sealed: seal(keyBytes, each.name, credentials) };
  });
  const { held, lacking } = await findArtifacts(parts, state, signal);
  const manifests = held.map(({ manifest }) => manifest);
  await rm(folder, { recursive: true, force: true });
  await mkdir(join(folder, "blobs"), { recursive: true, mode: 0o700 });
  try {
    for (const { manifest, nodes } of held)
      await artifacts.borrow(
        manifest.blobs,
        nodes,
        signal,
        () => {},
        async () => {
          for (const { hash } of manifest.blobs)
            await relink(artifacts.store.blobPath(hash), blobIn(folder, hash));
        },
      );
    const index = { key, target: target.name, targets, manifests, lacking };
    const encode =
      state.featureLevel >= 5 ? backupSealer(key, "none") : (line: string) => `${line}\n`;
    await replaceFile(join(folder, "backup.jsonl"), lines.map((line) => encode(line)).join(""));
    await replaceFile(join(folder, "index.json"), JSON.stringify(index));
    const about = { dateMs, jobs: state.jobs.size, volumes: [], parts: [], isExtra };
    const how = { cwd: folder, isDamaged: target.damage !== undefined };
    await saveSnapshot(access, { ...signatureOf(target, "state"), ...about }, progress, how);
    return lacking;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** Jobs are restored without their earlier versions, so only the present ones count. */
async function findArtifacts(
  { artifacts, keeper }: BackupParts,
  state: ClusterState,
  signal: AbortSignal,
): Promise<{ readonly held: readonly Held[]; readonly lacking: readonly string[] }> {
  const named = [...state.jobs.values()].flatMap(({ spec }) => spec.services.flatMap(namedBy));
  const keys = [...new Set(named.flatMap(({ key, isPulled }) => (isPulled ? [] : key)))];
  const wants = [...wantsOf(state).values()].filter(({ key }) => keys.includes(key));
  let held: readonly Held[] = [];
  const missing = (): readonly Want[] =>
    wants.filter(({ key }) => !held.some(({ manifest }) => manifest.key === key));
  const isSettled = async (): Promise<boolean> => {
    signal.throwIfAborted();
    ({ held } = await artifacts.find({ keys }, MANAGER_MS));
    for (const { key, nodes } of missing())
      for (const architecture of new Set([...nodes.keys(), process.arch]))
        if ((await keeper.provide(key, architecture)).isComing) return false;
    return true;
  };
  await pollUntil(isSettled, EXPORT_MS, 1_000);
  if (missing().length > 0) ({ held } = await artifacts.find({ keys }, MANAGER_MS));
  return { held, lacking: missing().map(({ name }) => name) };
}

function blobIn(folder: string, hash: string): string {
  return join(folder, "blobs", hash.replace("sha256:", ""));
}

async function relink(existing: string, path: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await rm(path, { force: true });
  await link(existing, path);
}

async function stateIn(lines: readonly string[]): Promise<ClusterState> {
  const reader = new BackupReader();
  try {
    for (const line of lines) {
      reader.add(line);
      await turn();
    }
    return reader.finish().state;
  } catch (error) {
    if (!(error instanceof SnapshotError)) throw error;
    const hint = "Use the version of orch that made the backup, or a newer one.";
    throw new OrchError(fault(error.code, `Cannot read the backup: ${error.message}`, hint), error);
  }
}

export async function readState(access: Access, snapshot: Snapshot): Promise<SavedState> {
  const dump = (file: string): Promise<readonly string[]> =>
    restic(access, ["dump", "--no-lock", "--quiet", snapshot.id, file]);
  const [text, stored] = await Promise.all([dump("/index.json"), dump("/backup.jsonl")]);
  const index = indexSchema.parse(JSON.parse(text.join("")));
  const opened = openedBackup(stored, `Snapshot ${snapshot.id}`, () => Promise.resolve(index.key));
  const lines = await Array.fromAsync(opened);
  return { ...index, snapshot, lines, state: await stateIn(lines) };
}

export function savedCredentials(
  key: string,
  { target, sealed }: SavedState["targets"][number],
): Credentials {
  return credentialsSchema.parse(
    JSON.parse(Buffer.from(openBackup(key, target.name, sealed)).toString()),
  );
}

/** Gives the holders the images and folders that they lack. */
export async function restoreArtifacts(
  context: TaskContext,
  access: Access,
  saved: SavedState,
): Promise<void> {
  const { artifacts, say } = context;
  const { held } = await artifacts.find({ keys: saved.manifests.map(({ key }) => key) });
  const present = new Set(held.map(({ manifest }) => idOf(manifest)));
  const missing = saved.manifests.filter((each) => !present.has(idOf(each)));
  if (missing.length === 0) return;
  await artifacts.room.require(storedBytesOf(saved.manifests.flatMap(({ blobs }) => blobs)));
  const folder = folderOf(context, "artifacts");
  await rm(folder, { recursive: true, force: true });
  try {
    say("fetching images and folders");
    await restic(access, [
      "restore",
      saved.snapshot.id,
      "--no-lock",
      "--include=/blobs",
      ...(await withoutLabels(access)),
      `--target=${folder}`,
    ]);
    for (const manifest of missing) await handOver(context, folder, manifest);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function handOver(
  { artifacts: { store }, uploads, say }: TaskContext,
  folder: string,
  { addedAtMs: _addedAtMs, origin, ...manifest }: Manifest,
): Promise<void> {
  const [upload, blobs] = [randomUUID(), manifest.blobs.map(({ hash }) => hash)];
  for (const hash of blobs) await relink(blobIn(folder, hash), store.partPath(`${upload}-${hash}`));
  const draft = { ...manifest, blobs, upload, origin: origin === "push" ? origin : "job" } as const;
  for await (const _ of uploads.put(draft)) say(`storing ${manifest.name}`);
}
