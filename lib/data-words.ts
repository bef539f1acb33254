import type { Millis } from "./millis.ts";
import { type Fault, fault } from "./errors.ts";
import { parseIsoTime } from "./time.ts";
import { counted, listInWords } from "./words.ts";

/* Words for data, which the cluster and the commands have in common. */

export const OPERATION_NOUNS = {
  move: "move",
  copy: "copy",
  recover: "recovery",
  restore: "restore",
  backup: "backup",
  "state-backup": "backup",
  delete: "deletion",
  snapshot: "snapshot",
} as const;

const KEPT = {
  copy: "the copy",
  left: "the data that was left",
  aside: "the data that was set aside",
  forgotten: "the forgotten data",
  work: "the capture",
} as const;

export function volumesInWords(
  volumes: readonly { readonly shortName: string; readonly slot: number }[],
): string {
  return listInWords(
    volumes.map(({ shortName, slot }) =>
      slot === 1 ? shortName : `${shortName} (replica ${slot})`,
    ),
  );
}

/** For an absolute path that orch does not save by itself. */
export const CHOICE_HINT =
  "Give its mount `x-orch: {backup: true}` to save it anyway, `{snapshot: false}` for backups only, or `{backup: false}` to leave it out. Or mount only the folder that has the data.";

/** Names each absolute path that a restore replaces, because other programs may use it too. */
export function pathLines(
  volumes: readonly { readonly shortName: string; readonly nodeName?: string }[],
): readonly string[] {
  return volumes.flatMap(({ shortName, nodeName = "the services' node" }) => {
    const path = /^[^:]*:(\/.*)$/s.exec(shortName)?.[1];
    return path ? `It replaces ${path} on ${nodeName}, for all programs of that machine.` : [];
  });
}

/** The refusal of a restore that would leave this data as it is, and return the rest. */
export function partialFault(snapshot: number, lacking: readonly string[]): Fault {
  const message = `Snapshot ${snapshot} would not return ${listInWords([...new Set(lacking)])}, so nothing was changed`;
  const hint = "To return only the rest, which may not fit that data, add --partial.";
  return fault("conflict", message, hint, { lacking });
}

interface Kept {
  readonly kind: keyof typeof KEPT;
  readonly nodeName: string;
  readonly at: string | null;
  readonly doubt?: string;
  readonly snapshot?: number;
  readonly isFiles?: true;
}

/** As in "the copy on two (4 minutes old)". */
export function keptInWords(kept: Kept, dateMs: Millis): string {
  const { kind, nodeName, at, doubt, snapshot, isFiles } = kept;
  const own = isFiles ? "the replaced files" : KEPT[kind];
  const what = snapshot === undefined ? own : `its part of snapshot ${snapshot}`;
  const age = at && `${spanInWords(dateMs - parseIsoTime(at))} old`;
  const remarks = [age, doubt].filter(Boolean).join(", ");
  return `${what} on ${nodeName}${remarks && ` (${remarks})`}`;
}

const UNITS = [
  [86_400_000, "day"],
  [3_600_000, "hour"],
  [60_000, "minute"],
] as const;

/** The unit in which `spanInWords` counts, with its length. */
export function unitOf(spanMs: number): readonly [number, string] {
  return UNITS.find(([unitMs]) => spanMs >= 2 * unitMs) ?? [1_000, "second"];
}

export function spanInWords(spanMs: number): string {
  const [unitMs, unit] = unitOf(spanMs);
  return counted(Math.max(0, Math.floor(spanMs / unitMs)), unit);
}

/** About data that was replaced because it had gone back in time. */
export const GONE_BACK_RISK =
  "has writes that the volume lacks only if a task ran on it before orch noticed, or if you went back even further";
