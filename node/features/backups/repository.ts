import { z } from "zod";
import { pause } from "../../../io/waits.ts";
import { fault, faultOf, OrchError, orNull } from "../../../lib/errors.ts";
import { isSftp } from "../../../lib/sftp-address.ts";
import { someInWords } from "../../../lib/words.ts";
import type { Work } from "../../../runtime/data/work.ts";
import { requireServer } from "./address.ts";
import {
  type Access,
  FORMAT_2_SINCE,
  isResticBefore,
  newerResticHint,
  restic,
  type ResticOptions,
} from "./restic.ts";
import { type About, aboutSchema, type Snapshot } from "./snapshots.ts";

/*
 * restic also stores a snapshot of which it could not read all files, and a later tag would need
 * the repository alone. So a snapshot counts only once it has a receipt: a second, tiny snapshot
 * whose tags name and describe it. Readers take no lock, so that a dead cluster's cannot stop them.
 */

const OPEN_MS = 30_000;
const LOCK = { tries: 4, waitMs: 5_000 } as const;

const listSchema = z.array(
  z.object({
    id: z.string(),
    hostname: z.string().optional(),
    tags: z.array(z.string()).optional(),
    paths: z.array(z.string()).nullish(),
  }),
);
const reportSchema = z.object({
  bytes_done: z.number().default(0),
  files_done: z.number().default(0),
  total_bytes: z.number().optional(),
  seconds_remaining: z.number().optional(),
  total_bytes_processed: z.number().default(0),
  snapshot_id: z.string().optional(),
});

/**
 * Fails quickly if the repository cannot be used, with `not-found` if there is none. `oldNodes`
 * names the nodes that must use it too, and whose restic knows only format 1.
 */
export async function openRepository(
  access: Access,
  oldNodes: readonly string[] = [],
): Promise<void> {
  // restic would try S3 for 15 minutes. ssh gives up soon, and sshd punishes calls without a login.
  if (!isSftp(access.repository)) await requireServer(access.repository);
  const config = await restic(access, ["cat", "config", "--no-lock"], { stallMs: OPEN_MS });
  if (oldNodes.length === 0 || /"version": *1\b/u.test(config.join(""))) return;
  const message = `The restic of ${someInWords(oldNodes)} is too old for the format of ${access.repository}`;
  throw new OrchError(fault("conflict", message, newerResticHint(FORMAT_2_SINCE)));
}

/** Returns whether the repository is new. It creates no bucket, whose name may be mistyped. */
export async function openOrCreate(
  access: Access,
  oldNodes: readonly string[] = [],
): Promise<boolean> {
  try {
    await openRepository(access, oldNodes);
    return false;
  } catch (error) {
    if (faultOf(error).code !== "not-found") throw error;
  }
  const isMixed = oldNodes.length > 0 && !(await isResticBefore(access, FORMAT_2_SINCE));
  const format = isMixed ? ["--repository-version=1"] : [];
  await restic(access, ["init", ...format], { stallMs: 2 * OPEN_MS });
  return true;
}

interface Row {
  readonly id: string;
  readonly cluster: string | undefined;
  readonly round: string | undefined;
}

export interface Listing {
  readonly snapshots: readonly Snapshot[];
  /**
   * Snapshots without a receipt, and the reverse, whose paths their cluster has since saved again.
   * Until then, one that has only lost its receipt may be the last with that data.
   */
  readonly remains: readonly Row[];
  /** All snapshots of orch in restic's sense, complete or not. */
  readonly rows: readonly Row[];
  /** The ids of the snapshots that restic could not load. */
  readonly unreadable: readonly string[];
}

/** `restic snapshots` skips what it cannot load, and still succeeds. The oldest row comes first. */
async function readRows(
  access: Access,
): Promise<{ all: z.infer<typeof listSchema>; unreadable: readonly string[] }> {
  const files = await restic(access, ["list", "snapshots", "--no-lock", "--quiet"]);
  const lines = await restic(access, ["snapshots", "--json", "--no-lock"]);
  const all = listSchema.parse(JSON.parse(lines.at(-1) ?? "[]") ?? []);
  const loaded = new Set(all.map(({ id }) => id));
  return { all, unreadable: files.filter((id) => /^[\da-f]{64}$/u.test(id) && !loaded.has(id)) };
}

function tagOf(tags: readonly string[] | undefined, name: string): string | undefined {
  return tags?.find((each) => each.startsWith(`${name}=`))?.slice(name.length + 1);
}

function rowOf({ id, hostname, tags }: z.infer<typeof listSchema>[number]): Row {
  return { id, cluster: hostname, round: tagOf(tags, "round") };
}

export async function listSnapshots(access: Access): Promise<Listing> {
  const first = await readRows(access);
  // A snapshot may just have been forgotten, or one read may have failed.
  const { all, unreadable } = first.unreadable.length === 0 ? first : await readRows(access);
  const rows = all.filter(({ tags }) => tags?.includes("orch"));
  // Older versions report only the start of a new snapshot's id.
  const byStart = Map.groupBy(rows, ({ id }) => id.slice(0, 8));
  const paired = new Set<string>();
  const snapshots = rows.flatMap(({ id: receipt, hostname, tags }) => {
    const of = tagOf(tags, "receipt") ?? "";
    const id = byStart
      .get(of.slice(0, 8))
      ?.findLast((row) => row.id.startsWith(of) && row.hostname === hostname)?.id;
    if (id === undefined) return [];
    paired.add(id).add(receipt);
    const about = orNull(() =>
      aboutSchema.parse(
        JSON.parse(Buffer.from(tagOf(tags, "about") ?? "", "base64url").toString()),
      ),
    );
    return about === null ? [] : { ...about, id, receipt };
  });
  const alike = Map.groupBy(rows, ({ hostname, paths }) => JSON.stringify([hostname, paths]));
  const older = [...alike.values()].flatMap((series) =>
    series.slice(0, 1 + series.findLastIndex(({ id }) => paired.has(id))),
  );
  return {
    snapshots: snapshots.toReversed().toSorted((a, b) => b.dateMs - a.dateMs),
    remains: older.filter(({ id }) => !paired.has(id)).map(rowOf),
    rows: rows.map(rowOf),
    unreadable,
  };
}

const MOVE_OUT = "If that lasts, move the damaged files out of the repository";

/** Throws OrchError `conflict` if the listing lacks a snapshot. */
export function requireReadable(
  { unreadable }: Pick<Listing, "unreadable">,
  hint: string = `${MOVE_OUT}.`,
): void {
  if (unreadable.length === 0) return;
  const message = `Cannot read ${someInWords(unreadable.map((id) => `snapshots/${id}`))} in the repository`;
  const details = { unreadable, damage: `${message}. ${MOVE_OUT}` };
  throw new OrchError(fault("conflict", message, hint, details));
}

/** An unreadable snapshot may be the newest, so only a user who has chosen gets another one. */
export function snapshotsToRestore(
  listing: Listing,
  choice: number | string | undefined,
): readonly Snapshot[] {
  const hint = "It may be the newest backup. Try again, or choose among the others with --at.";
  if (choice === undefined) requireReadable(listing, hint);
  return listing.snapshots;
}

/**
 * Stores the parts, or else the content of the folder `cwd`. restic skips a file only if its inode
 * and ctime are as before, and every write to a capture changes one of them. In a damaged
 * repository it skips none, so that it stores again what a repair has removed.
 */
export async function saveSnapshot(
  access: Access,
  about: Omit<About, "bytes">,
  progress: Work["progress"],
  { cwd, isDamaged }: { readonly cwd: string | null; readonly isDamaged: boolean },
): Promise<void> {
  const backup = ["backup", "--json", `--host=${about.cluster}`, "--tag=orch"];
  if (about.round !== undefined) backup.push(`--tag=round=${about.round}`);
  if (isDamaged) backup.push("--force");
  let last = reportSchema.parse({});
  const onLine = (line: string): boolean => {
    const [before, report] = [last, orNull(() => reportSchema.parse(JSON.parse(line)))];
    if (report === null || last.snapshot_id !== undefined) return false;
    last = report;
    const { bytes_done: doneBytes, total_bytes: totalBytes, seconds_remaining: leftS } = report;
    if (totalBytes !== undefined)
      progress({ doneBytes, totalBytes, leftMs: leftS ? leftS * 1000 : null });
    return doneBytes > before.bytes_done || report.files_done > before.files_done;
  };
  const paths = cwd === null ? about.parts.map(({ path }) => path) : ["."];
  try {
    await withLock(access, [...backup, "--", ...paths], { cwd: cwd ?? "/", onLine });
  } catch (error) {
    // A damaged snapshot ends restic's search for the previous one, with only a stack trace.
    if (faultOf(error).code === "conflict")
      requireReadable(await listSnapshots(access).catch(() => ({ unreadable: [] })));
    throw error;
  }
  if (last.snapshot_id === undefined)
    throw new OrchError(
      fault("conflict", "The program restic has named no snapshot", "Use restic 0.14 or newer."),
    );
  const input = JSON.stringify({ ...about, bytes: last.total_bytes_processed });
  const tags = [
    `--tag=receipt=${last.snapshot_id}`,
    `--tag=about=${Buffer.from(input).toString("base64url")}`,
  ];
  await withLock(access, [...backup, ...tags, "--stdin", "--stdin-filename=receipt.json"], {
    input,
  });
}

/** Runs a command that needs a lock. Stale locks in its way are removed. */
export async function withLock(
  access: Access,
  words: readonly string[],
  options: ResticOptions = {},
): Promise<void> {
  for (let tries = 1; ; tries++) {
    try {
      await restic(access, words, { ...options, isBackground: true });
      return;
    } catch (error) {
      if (faultOf(error).code !== "data-in-use" || tries === LOCK.tries) throw error;
    }
    await restic(access, ["unlock"]);
    await pause((tries - 1) * LOCK.waitMs, access.signal);
  }
}
