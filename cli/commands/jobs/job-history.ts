import type { JobDiffView, VersionView } from "../../../contract/jobs/history.ts";
import { HIDDEN_VALUE } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { note, paint, print, printJson, printTable } from "../../output/output.ts";
import { usageError } from "../../errors.ts";

/** `orch job history JOB` */
export async function jobHistory(
  { client, json, quiet }: CommandContext,
  job: string,
): Promise<void> {
  const versions = await client.get("/v1/jobs/{name}/history", { name: job });
  if (json) return printJson(versions);
  if (quiet) {
    for (const { version } of versions) print(String(version));
    return;
  }
  const imagesOf = imageNamer(versions);
  printTable(
    ["VERSION", "STATUS", "AGE", "CAUSE", "COMMIT", "SENDER", "BY", "CHANGED", "IMAGES"],
    versions.map(({ version, status, createdAt, cause, commit, sender, changed, ...rest }) => [
      String(version),
      status,
      formatAge(client.dateMs - Date.parse(createdAt)),
      cause,
      commit === undefined ? "-" : `${commit.hash.slice(0, 8)}${commit.isDirty ? "-dirty" : ""}`,
      sender ?? "-",
      rest.by ?? "-",
      changed.join(",") || "-",
      imagesOf(rest).join(",") || "-",
    ]),
    (row) => (versions[row]?.status === "failed" ? "red" : null),
  );
  const target = versions.find(({ isRollbackTarget }) => isRollbackTarget);
  if (target !== undefined) note(`\`orch rollback ${job}\` returns to version ${target.version}.`);
}

type Images = Pick<VersionView, "images" | "pins">;

/** Adds the start of its hash to each name that has stood for several images, as a build's does. */
function imageNamer(versions: readonly Images[]): (version: Images) => readonly string[] {
  const all = versions.flatMap(({ pins = [] }) => pins);
  return ({ images, pins = [] }) =>
    images.flatMap((name) => {
      const own = pins.filter(({ image }) => image === name);
      const hasMoved = all.some(({ image, hash }) => image === name && hash !== own[0]?.hash);
      if (own.length === 0 || !hasMoved) return name;
      return own.map(({ hash }) => `${name}@${hash.replace(/^\w+:/, "").slice(0, 12)}`);
    });
}

/** `orch job diff JOB [FROM [TO]]` */
export async function jobDiff(
  { client, json, quiet }: CommandContext,
  job: string,
  versions: Readonly<Record<"from" | "to", string | undefined>>,
  values: true | undefined,
): Promise<void> {
  const [from, to] = [versions.from, versions.to].map((text) =>
    text === undefined ? undefined : parseVersion(job, text),
  );
  const diff = await client.get("/v1/jobs/{name}/diff", { name: job, from, to, values });
  if (json) return printJson(diff);
  if (!quiet) return printDiff(diff);
  for (const { service } of diff.services) print(service);
}

export function parseVersion(job: string, text: string): number {
  if (/^\d{1,15}$/.test(text)) return Number(text);
  const hint = `Give a number. \`orch job history ${job}\` lists the versions.`;
  throw usageError(`"${text}" is not a version`, hint);
}

const MARKS = {
  added: paint("green", "+"),
  changed: paint("yellow", "~"),
  removed: paint("red", "-"),
};

export function printDiff({ name, from, to, services }: JobDiffView): void {
  print(`Job ${name}: version ${from === null ? to : `${from} → ${to}`}`);
  if (services.length === 0) print("The settings of the services are the same.");
  for (const { service, change, keys } of services) {
    print(MARKS[change], ` ${service}`);
    for (const { key, from: old, to: next } of keys) {
      const mark = old === null ? MARKS.added : next === null ? MARKS.removed : MARKS.changed;
      const values = [old, next].filter((value) => value !== null).map((value) => value || '""');
      print("    ", mark, ` ${key}: ${values.join(" → ")}`);
    }
  }
  const all = services.flatMap(({ keys }) => keys.flatMap((each) => [each.from, each.to]));
  if (all.includes(HIDDEN_VALUE)) print("Add --show-values to see the hidden values.");
}
