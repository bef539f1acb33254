import type { KeptView } from "../contract/data/volume-data.ts";
import { keptInWords, volumesInWords } from "../lib/data-words.ts";
import { fault, faultOf } from "../lib/errors.ts";
import { listInWords } from "../lib/words.ts";
import type { CommandContext } from "./context.ts";
import { note } from "./output/output.ts";
import { bytes } from "./output/stats-table.ts";
import { readData } from "./volume-data.ts";
import type { InputOf } from "../contract/calls.ts";
import { followWork } from "./wait/follow.ts";

/** So many rows fit well into one entry of the log. */
const ROWS_PER_WRITE = 100;

export function keptLine(row: KeptView, dateMs: number): string {
  const size = row.bytes === null ? "" : `, ${bytes(row.bytes)}`;
  const files = row.staysOnDisk ? "; orch only forgets it, and the files stay" : "";
  return `${volumesInWords([row])}: ${keptInWords(row, dateMs)}${size}${files}`;
}

function keyOf({ name, slot, node, generation }: KeptView): string {
  return `${node} ${generation} ${slot} ${name}`;
}

/** Waits for a copy or backup that is in the way. Other operations change what the rows mean. */
async function prune(
  context: CommandContext,
  kept: InputOf<"POST /v1/volume-data/prune">["body"]["kept"],
): Promise<void> {
  const { client } = context;
  let busy: unknown;
  await followWork(
    context,
    "`orch volume ls` shows what is left. Repeat the command later.",
    async () => {
      const all = busy === undefined ? [] : await client.get("/v1/volume-operations");
      const open = all.find(({ id, finishedAt }) => id === busy && finishedAt === null);
      if (open !== undefined) return [{ key: open.subject, text: `waiting for its ${open.kind}` }];
      try {
        await client.write("POST /v1/volume-data/prune", { body: { kept } });
        return [];
      } catch (error) {
        const { operation, kind } = faultOf(error).details;
        if (kind !== "copy" && kind !== "backup") return faultOf(error);
        busy = operation;
        return [{ key: "kept data", text: "in use" }];
      }
    },
  );
}

async function pruneAll(context: CommandContext, rows: readonly KeptView[]): Promise<void> {
  const all = rows.map(({ name: volume, slot, node, generation }) => ({
    volume,
    slot,
    node,
    generation,
  }));
  for (let at = 0; at < all.length; at += ROWS_PER_WRITE)
    await prune(context, all.slice(at, at + ROWS_PER_WRITE));
}

/**
 * Deletes kept data, and waits for the nodes that are up. Returns the rows, with what the nodes
 * have said about their files. Throws OrchError if a node fails.
 */
export async function deleteKept(
  context: CommandContext,
  rows: readonly KeptView[],
): Promise<readonly KeptView[]> {
  if (rows.length === 0) return [];
  const { client, json, quiet } = context;
  await pruneAll(context, rows);
  const keys = new Set(rows.map(keyOf));
  const goesOn = "The nodes go on with it. `orch volume ls` shows what is left.";
  let left: readonly KeptView[] = [];
  await followWork(context, goesOn, async () => {
    left = (await readData(client)).kept.filter((row) => keys.has(keyOf(row)));
    const busy = left.filter((row) => row.isBeingDeleted && row.nodeStatus !== "down");
    const stuck = busy.find(({ trouble }) => trouble);
    if (!stuck?.trouble)
      return busy.map((row) => ({ key: `${row.shortName} on ${row.nodeName}`, text: "deleting" }));
    const message = `${stuck.nodeName} cannot delete its data of ${stuck.shortName}: ${stuck.trouble.message}`;
    return fault("conflict", message, `${stuck.trouble.hint} ${goesOn}`.trim());
  });
  // A node has left these files alone, so they can only be forgotten.
  const spared = left.filter((row) => row.staysOnDisk && !row.isBeingDeleted);
  await pruneAll(context, spared);
  const later = new Set(left.filter((row) => row.isBeingDeleted).map(keyOf));
  const pruned = rows.map((row) => spared.find((each) => keyOf(each) === keyOf(row)) ?? row);
  for (const row of pruned) {
    const line = keptLine(row, client.dateMs);
    if (later.has(keyOf(row)))
      note(`Warning: ${row.nodeName} is down, and deletes this when it is back. ${line}.`);
    else if (!json && !quiet) note(`${row.staysOnDisk ? "Forgot" : "Deleted"} ${line}.`);
  }
  return pruned;
}

/** Names the snapshots among kept data that a move or a leaving node leaves behind. */
export function snapshotNotes(kept: readonly KeptView[]): readonly string[] {
  const rows = kept.filter(({ snapshot, isBeingDeleted }) => snapshot && !isBeingDeleted);
  return Array.from(
    Map.groupBy(rows, ({ nodeName }) => nodeName),
    ([node, own]) => {
      const names = listInWords([...new Set(own.map(({ shortName }) => shortName))]);
      return `The snapshots of ${names} that were taken on ${node} stay there, and can be restored only while that node takes tasks.`;
    },
  );
}
