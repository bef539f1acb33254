import { readdirSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import type { RelativeMount } from "../../compose/document/relative-mounts.ts";
import type { VolumeView } from "../../contract/volumes.ts";
import { pathName } from "../../state/tasks/volume.ts";
import type { Client } from "../client/client.ts";
import { codeOf } from "../errors.ts";
import { shellWord } from "../ssh/target.ts";
import type { Fate } from "./fates.ts";

/* Says where the data of relative paths is, if that is not on this machine. */

/** The scheduler chooses the node of new data a moment after the job has arrived. */
const LOOKS = { count: 10, everyMs: 100 } as const;

export type Away = readonly [RelativeMount, Extract<Fate, { kind: "away" }>];

/** Never throws, because the job was submitted already. */
export async function readRecords(
  client: Pick<Client, "get">,
  job: string,
  paths: readonly Away[],
): Promise<readonly VolumeView[]> {
  for (let look = 1; ; look++) {
    const records = await client.get<readonly VolumeView[]>("/v1/volumes").catch(() => null);
    const isKnown = ([, { source }]: Away): boolean =>
      records?.some(({ name }) => name === pathName(job, source)) === true;
    if (records === null || look === LOOKS.count || paths.every(isKnown)) return records ?? [];
    await delay(LOOKS.everyMs);
  }
}

export function awayNotes(
  job: string,
  [{ written, path, stays }, { source, isNew }]: Away,
  records: readonly VolumeView[],
): readonly string[] {
  const node = records.find(({ name }) => name === pathName(job, source))?.nodeName;
  const where = node === undefined ? "the node that `orch volume ls` will show" : `node ${node}`;
  const place = `The data of ${written} ${isNew ? "will live" : "lives"} in ${source} on ${where}.`;
  const namesake = records.find(
    ({ name, tasks }) =>
      name.startsWith(`${job}:`) &&
      name !== pathName(job, source) &&
      name.endsWith(source.slice(source.lastIndexOf("/"))) &&
      tasks.length === 0,
  );
  const older =
    isNew && namesake
      ? [
          `  It begins empty. Earlier data of ${job} is in ${namesake.name.slice(job.length + 1)} on node ${namesake.nodeName}.`,
        ]
      : [];
  if (!hasFiles(path)) return [place, ...older];
  const rsync = `rsync -a ${shellWord(`${path}/`)} ${shellWord(`root@${node ?? "NODE"}:${source}/`)}`;
  const copy = `  To copy them: orch stop ${job} && ${rsync} && orch start ${job}`;
  const travel =
    stays === "writable"
      ? "  If no service writes there, mount it with `:ro`, and it travels with the job."
      : "  If nothing writes there, give the mount `x-orch: {travel: true}`, and it travels with the job.";
  // Later, a copy would overwrite what the service has written.
  return [`${place} Your files in it were not copied.`, ...older, ...(isNew ? [copy] : []), travel];
}

function hasFiles(path: string): boolean {
  try {
    return readdirSync(path).length > 0;
  } catch (error) {
    return codeOf(error) !== "ENOENT";
  }
}
