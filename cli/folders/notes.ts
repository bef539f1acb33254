import type { VolumeView } from "../../contract/data/volumes.ts";
import { someInWords } from "../../lib/words.ts";
import { isSeeded } from "../../state/tasks/seeds.ts";
import { pathName } from "../../state/tasks/volume.ts";
import type { Client } from "../client/client.ts";
import { poll } from "../client/poll.ts";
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

export function awayNotes(
  job: string,
  [{ written }, { source, isNew, hasLeft }]: Away,
  records: readonly VolumeView[],
  starts: readonly Start[],
): readonly string[] {
  const record = records.find(({ name }) => name === pathName(job, source));
  const node = record?.nodeName;
  const where = node === undefined ? "the node that `orch volume ls` will show" : `node ${node}`;
  if (hasLeft)
    return [
      `The data of ${written} is in the mirror on ${where}. A copy in your project is outdated, and tasks do not see its edits.`,
      "  `orch cp` changes a file there. Settings travel with the job if you mount them with `:ro`.",
    ];
  const place = `The data of ${written} ${isNew ? "will live" : "lives"} in ${record?.mirrorSet ? "the mirror" : source} on ${where}.`;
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
  return [place, ...older, ...(start?.path === source ? startNotes(start) : [])];
}

/** Says which of this machine's files the path gets. */
function startNotes({ mount, state, entries, leftOut }: Start): readonly string[] {
  if (state === "held")
    return [
      `  Warning: your edits of ${mount.written} are not sent before \`orch cluster finalize\`.`,
    ];
  if (state === "missing") return [`  ${mount.written} does not exist here, so its files stay.`];
  if (state === "same") return [];
  const count = entries.filter(({ type }) => type !== "directory").length;
  const files = entries[0]?.type === "file" ? "as your file" : `with ${count} of your files`;
  const lines = [
    state === "new"
      ? `  It begins ${count === 0 ? "empty" : files}.`
      : "  Your edits replace the tasks that mount them.",
  ];
  if (leftOut.length === 0) return lines;
  const why = mount.copy === "tracked" ? "git does not track them" : "git ignores them";
  const all = "To send them, give the mount `x-orch: {copy: all}`.";
  return [...lines, `  These are left out, because ${why}: ${someInWords(leftOut)}. ${all}`];
}
