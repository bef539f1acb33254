import { readdirSync } from "node:fs";
import type { VolumeView } from "../../contract/data/volumes.ts";
import { codeOf } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { isSeeded } from "../../state/tasks/seeds.ts";
import { pathName } from "../../state/tasks/volume.ts";
import type { Client } from "../client/client.ts";
import { poll } from "../client/poll.ts";
import { type Access, copyCommand } from "./copy-command.ts";
import type { Away } from "./fates.ts";
import type { Start } from "./seeds.ts";

/* Says where the data of relative paths is, if that is not on this machine. */

/** The scheduler chooses the node of new data a moment after the job has arrived. */
const WAIT = { limitMs: 1_000, everyMs: 100, silenceMs: 0 } as const;

/** Never throws, because the job was submitted already. */
export function readRecords(
  client: Pick<Client, "get">,
  job: string,
  paths: readonly Away[],
): Promise<readonly VolumeView[]> {
  const hasAll = (records: readonly VolumeView[]): boolean =>
    paths.every(([, { source }]) => records.some(({ name }) => name === pathName(job, source)));
  return poll(() => client.get("/v1/volumes"), hasAll, WAIT).catch(() => []);
}

/** Returns the services that mount the path, or a folder inside or around it. */
export function usersOf(job: string, path: string, mounts: readonly Away[]): readonly string[] {
  const users = mounts.filter(
    ([, { source }]) => isSeeded(source, { path }) || isSeeded(path, { path: source }),
  );
  return [...new Set(users.map(([{ service }]) => `${job}.${service}`))];
}

export function awayNotes(
  job: string,
  [{ written, path, stays }, { source, isNew }]: Away,
  records: readonly VolumeView[],
  starts: readonly Start[],
  access: Access,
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
          `  It is new. Earlier data of ${job} is in ${namesake.name.slice(job.length + 1)} on node ${namesake.nodeName}.`,
        ]
      : [];
  const start = starts.find((each) => isSeeded(source, each));
  if ((!hasFiles(path) && start?.state !== "changed") || (start && start.path !== source))
    return [place, ...older];
  const command = copyCommand(access, { from: `${path}/`, node, to: `${source}/` });
  const copy = `  To copy them: ${command}`;
  const travel =
    stays === "writable"
      ? "  If no service writes there, mount it with `:ro`, and it travels with the job."
      : "  If nothing writes there, give the mount `x-orch: {travel: true}`, and it travels with the job.";
  if (start) return [place, ...older, ...startNotes(access, start, node, travel)];
  // Later, a copy would overwrite what the service has written.
  return [`${place} Your files in it were not copied.`, ...older, ...(isNew ? [copy] : []), travel];
}

/** Says which of this machine's files the path gets, and how to bring it the others. */
function startNotes(
  access: Access,
  start: Start,
  node: string | undefined,
  travel: string,
): readonly string[] {
  const { mount, path, state, entries, leftOut, hasGit } = start;
  const isFile = entries[0]?.type === "file";
  const count = entries.filter(({ type }) => type !== "directory").length;
  const slash = isFile ? "" : "/";
  const copy = { from: mount.path + slash, node, to: path + slash };
  if (state === "same" && !start.copiesAll) return [];
  if (state === "new") {
    const files = isFile ? "as a copy of your file" : `with ${count} of your files`;
    const begins = `  Unless the node has it already, it begins ${count === 0 ? "empty" : files}. Later edits are not copied.`;
    if (leftOut.length === 0) return [begins];
    const why = hasGit ? "git does not track them" : "git is missing, or finds no repository there";
    return [
      begins,
      `  Warning: these are left out, because ${why}: ${someInWords(leftOut)}.`,
      "  With `x-orch: {copy: all}` in its mount, a new folder gets everything.",
      `  Once it exists: ${copyCommand(access, copy)}`,
      travel,
    ];
  }
  const kept = "This run copies none of your files there, because orch never overwrites data.";
  const what =
    state === "changed" ? `Warning: ${mount.written} has changed since it was copied. ` : "";
  if (count === 0) return [`  ${what}${kept}`, travel];
  // Files that git does not track may be a developer's database.
  const onlyTracked = !isFile && hasGit && !start.copiesAll;
  const command = copyCommand(access, { ...copy, onlyTracked });
  return [`  ${what}${kept}`, travel, `  To replace the node's files with yours: ${command}`];
}

function hasFiles(path: string): boolean {
  try {
    return readdirSync(path).length > 0;
  } catch (error) {
    return codeOf(error) !== "ENOENT";
  }
}
