import type { KeptView, OperationView, VolumeDetails } from "../../contract/data/volume-data.ts";
import { formatAge } from "../duration.ts";
import { printTable } from "./output.ts";
import { bytes } from "./stats-table.ts";

function age(at: string | null, nowMs: number, otherwise: string = "-"): string {
  return at === null ? otherwise : formatAge(nowMs - Date.parse(at));
}

function size(count: number | null = null): string {
  return count === null ? "-" : bytes(count);
}

/** A column of details is left out if no volume has any. */
export function printVolumes(volumes: readonly VolumeDetails[], nowMs: number): void {
  const details = Object.entries<(volume: VolumeDetails) => string>({
    SIZE: (volume) => size(volume.bytes),
    MIRROR: mirrorText,
    COPIES: (volume) => copiesText(volume, nowMs),
    PAUSE: ({ pauseMs }) => (pauseMs === null ? "-" : `${pauseMs}ms`),
    BACKUPS: ({ backups }) =>
      backups.map(({ target, at }) => `${target} ${age(at, nowMs, "never")}`).join(", ") || "-",
  }).filter(([, cell]) => volumes.some((each) => cell(each) !== "-"));
  printTable(
    ["NAME", "REPLICA", "NODE", "STATUS", "TASKS", "SINCE", ...details.map(([title]) => title)],
    volumes.map((volume) =>
      [
        volume.name,
        String(volume.slot),
        volume.nodeName,
        statusOf(volume),
        volume.tasks.join(",") || "-",
        age(volume.createdAt, nowMs),
      ].concat(details.map(([, cell]) => cell(volume))),
    ),
    (row) => (isWell(volumes[row]) ? null : "yellow"),
  );
}

function isWell(volume: VolumeDetails | undefined): boolean {
  return statusOf(volume) === "ready" && (volume?.mirror?.state ?? "current") === "current";
}

function mirrorText({ mirror }: VolumeDetails): string {
  if (mirror === undefined) return "-";
  const { state, nodeName, percent } = mirror;
  if (state === "none") return "none (one disk)";
  return [nodeName, state, percent === null ? null : `${percent}%`].filter(Boolean).join(" ");
}

function statusOf(volume: VolumeDetails | undefined): string {
  if (volume?.isPartial === true) return "incomplete";
  return volume?.isMissing === true ? "missing" : (volume?.nodeStatus ?? "");
}

function copiesText({ copies, wantedCopies }: VolumeDetails, nowMs: number): string {
  const texts = copies.map(
    ({ nodeName, nodeStatus, at }) =>
      `${nodeName} ${age(at, nowMs)}${nodeStatus === "down" ? " (down)" : ""}`,
  );
  if (copies.length < wantedCopies) texts.push(`${wantedCopies - copies.length} missing`);
  return texts.join(", ") || "-";
}

export function printKept(kept: readonly KeptView[], nowMs: number): void {
  printTable(
    ["KEPT DATA", "REPLICA", "NODE", "STATUS", "KIND", "AGE", "SIZE", "GENERATION"],
    kept.map((row) => [
      row.name,
      String(row.slot),
      row.nodeName,
      row.isBeingDeleted ? "deleting" : row.nodeStatus,
      kindOf(row) + (row.doubt ? ` (${row.doubt})` : ""),
      age(row.at, nowMs),
      size(row.bytes),
      row.generation,
    ]),
  );
}

export function printOperations(operations: readonly OperationView[], nowMs: number): void {
  printTable(
    ["OPERATION", "OF", "AGE", "DONE", "LEFT", "STATE"],
    operations.map(({ kind, mirror, subject, createdAt, progress, message, failure, trouble }) => [
      mirror === "switch" ? mirror : kind,
      subject,
      age(createdAt, nowMs),
      size(progress?.doneBytes) + (progress?.totalBytes ? ` / ${size(progress.totalBytes)}` : ""),
      progress?.leftMs ? formatAge(progress.leftMs) : "-",
      [message].concat((failure ?? trouble)?.message ?? []).join(": "),
    ]),
    (row) => ((operations[row]?.failure ?? operations[row]?.trouble) ? "yellow" : null),
  );
}

function kindOf({ kind, snapshot, isLastGood, isFiles }: KeptView): string {
  if (snapshot !== undefined) return `snapshot ${snapshot}`;
  if (isLastGood === true) return "last good";
  if (isFiles === true) return "replaced files";
  return kind === "work" ? "capture" : kind;
}
