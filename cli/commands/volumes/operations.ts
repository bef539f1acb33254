import type { KeptView, OperationView } from "../../../contract/data/volume-data.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import { asideOf } from "../../../state/ids.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { snapshotNotes } from "../../kept-data.ts";
import { orchWith, ownCommand } from "../../output/command-line.ts";
import { noteDataWarnings } from "../../output/data-warnings.ts";
import { note, print, printJson } from "../../output/output.ts";
import { bytes } from "../../output/stats-table.ts";
import { readData, readReplica, readReplicas } from "../../volume-data.ts";
import {
  followOperations,
  GOES_ON,
  readOperations,
  requireDone,
  titleOf,
} from "../../wait/operations.ts";
import { followServices, runningAfter } from "../../wait/services-back.ts";

export interface OperationFlags {
  readonly slot?: string;
  readonly detach?: boolean;
}

export interface MoveFlags extends OperationFlags {
  readonly with?: readonly string[];
}

/** `orch volume move VOLUME NODE` */
export async function volumeMove(
  context: CommandContext,
  text: string,
  node: string,
  flags: MoveFlags,
): Promise<void> {
  const [{ client }, paths] = [context, flags.with ?? []];
  const relative = paths.find((path) => !path.startsWith("/"));
  if (relative !== undefined)
    throw usageError(
      `--with needs an absolute path, not "${relative}"`,
      "A job's relative folders move without it.",
    );
  const { name, slot, shortName, nodeName, nodeStatus, mirror } = await readReplica(
    client,
    text,
    flags.slot,
  );
  if (nodeStatus === "down" || nodeStatus === "removed") {
    const hint = mirror?.nodeName
      ? `${mirror.message}.`
      : `Bring the node back, or start from a copy with \`orch volume recover ${shortName} --slot ${slot}\`.`;
    throw new OrchError(
      fault("unreachable", `${shortName} is on ${nodeName}, which is ${nodeStatus}`, hint),
    );
  }
  const { index } = await client.write("POST /v1/volumes/{name}/move", {
    name,
    body: { slot, node, paths },
  });
  if (index === null) return report(context, [], [`${shortName} is already on ${nodeName}.`]);
  for (const { subject, services, mirror: kind } of await readOperations(context, [index])) {
    if (kind === "switch") {
      const isThere = mirror?.state === "current" && mirror.nodeName === node;
      const how = isThere
        ? "which has every write"
        : "which first catches up while the services run";
      tell(context, `Switching ${subject} from ${nodeName} to the mirror on ${node}, ${how}.`);
      if (services.length > 0) tell(context, `${listInWords(services)} will restart there.`);
      continue;
    }
    tell(context, `Moving ${subject} from ${nodeName} to ${node}.`);
    if (services.length > 0)
      tell(context, `${listInWords(services)} will stop for the last changes, and move too.`);
  }
  await finishReplacement(context, index, flags);
}

/** Follows a move, a recovery or a restore until its services run, and prints the result. */
export async function finishReplacement(
  context: CommandContext,
  index: number,
  { detach }: OperationFlags,
): Promise<void> {
  if (detach === true) {
    const begun = await readOperations(context, [index]);
    for (const each of begun) tellLeftBehind(context, each);
    return report(context, begun, [GOES_ON]);
  }
  const operations = await followOperations(context, index);
  const undoing = await tellPlaces(context, operations);
  requireDone(operations);
  try {
    const judged = await followServices(context, operations);
    const running = runningAfter(judged);
    report(
      context,
      judged,
      running.length === 0 ? [] : [`Running again: ${listInWords(running)}.`],
    );
  } finally {
    for (const line of undoing) tell(context, line);
  }
}

function tellLeftBehind({ json, quiet }: CommandContext, { leftBehind }: OperationView): void {
  if (!json && !quiet) noteDataWarnings(leftBehind);
}

function undoLine(row: KeptView, hasReplicas: boolean, step: string): string {
  const { shortName, slot, nodeName, nodeStatus, generation } = row;
  const words = [shortName, ...(hasReplicas ? ["--slot", String(slot)] : []), "--from", nodeName];
  const command = orchWith(ownCommand())("volume", "recover", ...words, "--generation", generation);
  return `To undo this${step}${nodeStatus === "ready" ? "" : ` when ${nodeName} is back`}: ${command}`;
}

/** Says where the data of ended operations and their old data are. Returns how to undo them. */
export async function tellPlaces(
  context: CommandContext,
  operations: readonly OperationView[],
): Promise<readonly string[]> {
  const undoing: KeptView[] = [];
  const { volumes, kept } = await readData(context.client);
  for (const operation of operations) {
    const { id, kind, subject, phase, source, targets, volumes: own } = operation;
    const isOwn = (row: { readonly name: string; readonly slot: number }): boolean =>
      own.some(({ name, slot }) => name === row.name && slot === row.slot);
    const record = volumes.find(isOwn);
    if (phase !== "done") {
      if (record && record.node === source?.node)
        tell(context, `The data of ${subject} stays on ${record.nodeName}.`);
      continue;
    }
    tell(context, `The data of ${subject} is now on ${targets[0]?.nodeName}.`);
    if (operation.mirror === "switch") {
      if (record?.mirror && record.mirror.state !== "current")
        tell(
          context,
          "It has one disk until a new mirror has caught up. `orch volume ls` shows that.",
        );
      continue;
    }
    tellLeftBehind(context, operation);
    const staying = kept.filter((row) => isOwn(row) && row.node !== targets[0]?.node);
    for (const line of snapshotNotes(staying)) tell(context, line);
    const old = kept.filter(
      (row) =>
        isOwn(row) &&
        !row.isBeingDeleted &&
        (row.kind === "left" ? row.node === source?.node : row.generation === asideOf({ id })),
    );
    for (const names of operation.datasets ?? [own.map(({ name }) => name)]) {
      const replaced = old.find(({ node, name }) => node === source?.node && names.includes(name));
      if (replaced !== undefined && kind !== "move") undoing.push(replaced);
    }
    const nodes = listInWords([...new Set(old.map(({ nodeName }) => nodeName))]);
    if (old.length > 0)
      tell(
        context,
        `The old data stays on ${nodes}. \`orch volume prune\` lists it, and asks before it deletes.`,
      );
  }
  return undoing.map((row, at) => {
    const step = undoing.length > 1 ? ` (step ${at + 1} of ${undoing.length})` : "";
    return undoLine(row, volumes.filter(({ name }) => name === row.name).length > 1, step);
  });
}

/** `orch volume copy VOLUME` */
export async function volumeCopy(
  context: CommandContext,
  text: string,
  flags: OperationFlags,
): Promise<void> {
  const { client } = context;
  const replicas = await readReplicas(client, text, flags.slot);
  const indexes: number[] = [];
  // One operation covers all replicas on a node.
  for (const { name, slot } of new Map(replicas.map((each) => [each.node, each])).values()) {
    const { index } = await client.write("POST /v1/volumes/{name}/copy", { name, body: { slot } });
    if (index !== null) indexes.push(index);
  }
  if (flags.detach === true)
    return report(context, await readOperations(context, indexes), [GOES_ON]);
  const operations = await followOperations(context, ...indexes);
  requireDone(operations);
  const lines = operations.map(
    ({ subject, targets }) =>
      `Copied ${subject} to ${listInWords(targets.map(({ nodeName }) => nodeName))}.`,
  );
  for (const each of await readReplicas(client, text, flags.slot)) {
    const { shortName, pauseMs, wantedCopies, copies } = each;
    if (each.bytes !== null && pauseMs !== null)
      lines.push(`${shortName} has ${bytes(each.bytes)}. Its last pause took ${pauseMs} ms.`);
    if (copies.length < wantedCopies)
      lines.push(
        `Warning: it has ${copies.length} of ${wantedCopies} copies, because no further machine can take one.`,
      );
  }
  report(context, operations, lines);
}

/** `orch volume cancel VOLUME` */
export async function volumeCancel(
  context: CommandContext,
  text: string,
  flags: OperationFlags,
): Promise<void> {
  const { client } = context;
  const known = (await readReplicas(client, text, flags.slot)).map((each) => each.operations);
  const open = new Map(known.flatMap(toCancel).map(({ id, index }) => [id, index]));
  if (open.size === 0) return report(context, [], [`Nothing is being done with ${text}.`]);
  for (const id of open.keys()) await client.remove("/v1/volume-operations/{id}", { id });
  const ended = (await readOperations(context, [...open.values()])).filter(({ id }) =>
    open.has(id),
  );
  const done = ended.find(({ phase }) => phase === "done");
  if (done !== undefined)
    throw new OrchError(
      fault(
        "conflict",
        `${titleOf(done)} was already done`,
        "`orch volume ls` shows where the data is.",
      ),
    );
  const lines = ended.map(
    (each) =>
      `${titleOf(each)} was cancelled.${each.isScheduled ? " Its schedule will begin it again." : ""}`,
  );
  report(context, ended, lines);
}

export function tell({ json, quiet }: CommandContext, line: string): void {
  if (!json && !quiet) note(line);
}

function report(
  context: CommandContext,
  operations: readonly OperationView[],
  lines: readonly string[],
): void {
  const names = new Set(operations.flatMap(({ volumes }) => volumes.map(({ name }) => name)));
  if (context.json) printJson(operations);
  else if (context.quiet) for (const name of names) print(name);
  else for (const line of lines) note(line);
}

/** An install cannot be cancelled, but a recovery or restore that would replace it can. */
function toCancel(operations: readonly OperationView[]): readonly OperationView[] {
  const open = operations.filter(({ finishedAt }) => finishedAt === null);
  const rescue = open.findLast(({ kind }) => kind === "recover" || kind === "restore");
  return rescue === undefined ? open : [rescue];
}
