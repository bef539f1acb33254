import type { KeptView } from "../../../contract/data/volume-data.ts";
import { GONE_BACK_RISK } from "../../../lib/data-words.ts";
import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { deleteKept, keptLine } from "../../kept-data.ts";
import { note, print, printJson } from "../../output/output.ts";
import { readData } from "../../volume-data.ts";
import { tell } from "./operations.ts";

export interface PruneFlags {
  readonly node?: string;
  readonly yes?: boolean;
}

function riskText({ risk, nodeStatus, hasGoneBack }: KeptView): string {
  if (risk === "other-writes" && hasGoneBack)
    return `this had gone back in time. It ${GONE_BACK_RISK}`;
  if (risk === "other-writes") return "this may have writes that the volume lacks";
  const reach = nodeStatus === "down" ? "keeps, and its node is down" : "can reach";
  return `this is the ${risk} data of the volume that the cluster ${reach}`;
}

/** `orch volume prune [VOLUME]` */
export async function volumePrune(
  context: CommandContext,
  volume: string | undefined,
  flags: PruneFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const { kept } = await readData(client, volume);
  const there = kept.filter(({ node, nodeName }) =>
    [undefined, node, nodeName].includes(flags.node),
  );
  // This fails if the name is misspelled.
  if (flags.node !== undefined && there.length === 0)
    await client.get("/v1/nodes/{id}", { id: flags.node });
  const unwanted = there.filter(({ isWanted, isBeingDeleted }) => !isWanted && !isBeingDeleted);
  const rows = unwanted.filter(({ isLastResort }) => !isLastResort || volume !== undefined);
  for (const row of unwanted)
    if (row.risk !== null && !rows.includes(row))
      note(
        `Skipped ${keptLine(row, client.dateMs)}: ${riskText(row)}. \`orch volume prune ${row.shortName}\` deletes it.`,
      );
  const asks = rows.length > 0 && flags.yes !== true;
  if (asks && json) requireTerminal({ kept: rows });
  if (rows.length === 0)
    tell(context, `There is no ${unwanted.length > 0 ? "other " : ""}kept data to delete.`);
  else if (asks || !(json || quiet) || rows.some(({ isLastResort }) => isLastResort)) {
    note("No service uses this data, and no setting asks for it:");
    for (const row of rows) {
      note(`  ${keptLine(row, client.dateMs)}`);
      if (row.risk !== null) note(`    Warning: ${riskText(row)}.`);
    }
  }
  if (asks) requireTerminal();
  if (asks && !(await confirms("Delete it?"))) return note("Nothing was deleted.");
  const pruned = await deleteKept(context, rows);
  if (json) printJson(pruned);
  else if (quiet) for (const name of new Set(rows.map((row) => row.name))) print(name);
}
