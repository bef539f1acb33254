import { type Fault, fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { DrainView } from "../../../contract/maintenance.ts";
import type { NodeView } from "../../../contract/nodes.ts";
import { ChangeWatch } from "../../wait/change-watch.ts";
import { copyWarnings } from "../../wait/copies.ts";
import type { Client } from "../../client/client.ts";
import { canAsk, confirms } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { snapshotNotes } from "../../kept-data.ts";
import { knownSecretsNotes } from "../../output/known-secrets.ts";
import { noteLeftBehind } from "../../output/left-behind.ts";
import { note, print, printJson } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { taskCount } from "../../wait/moves.ts";
import { volumesInWords } from "../../../lib/data-words.ts";
import { dataOn, readData } from "../../volume-data.ts";
import { onWorker } from "../../client/on-worker.ts";
import { dropMachine } from "../../client/drop-machine.ts";

/**
 * The default timeout. Containers may need minutes to stop, and the other steps need only seconds.
 */
const WAIT_MS = 300_000;
/**
 * After an event, the command waits this long before it reads the node again. Many tasks stop at
 * the same time, so one read is enough for all of them.
 */
const GATHER_MS = 250;

const DATA_STAYS =
  "If this machine has volumes, their data stays here. `orch volume ls` on a full member shows them.";

/** The messages that a command prints while it waits for a node to leave the cluster. */
interface Departure {
  /** Describes what must still happen. */
  readonly progress: (node: NodeView) => string;
  /** The fault if the node is still a member after `limitS` seconds. */
  readonly tooLate: (name: string, progress: string, limitS: number) => Fault;
  /** Whether the command fails if a task of the node cannot run elsewhere. */
  readonly movesTasks: boolean;
}

/** `orch node leave [NODE]`. If no node is named, the node that answers leaves. */
export async function nodeLeave(
  context: CommandContext,
  name: string | null,
  { wait, yes }: { readonly wait: boolean; readonly yes?: boolean },
): Promise<void> {
  const { client, json, quiet } = context;
  const { ssh, fingerprint } = client.endpoint;
  // With a token, the node that answers may not be the one of this machine.
  if (name === null && (ssh !== undefined || fingerprint !== undefined)) {
    const how = ssh === undefined ? "With a token" : "Through ssh";
    const message = `${how}, \`orch node leave\` needs the name of the node`;
    throw usageError(message, "`orch node ls` lists the nodes.");
  }
  const wanted = name ?? (await client.get("/healthz")).id;
  const node = await client.get("/v1/nodes/{id}", { id: wanted });
  const asks = yes !== true && !json && !quiet && canAsk();
  if (asks && !(await mayLeaveData(client, node).catch(onWorker(() => mayStopTasks(client, node)))))
    return note("Nothing was changed.");
  const data = await dataNotes(client, node, true).catch(onWorker(() => [DATA_STAYS]));
  const members = await client.get("/v1/nodes").catch(onWorker(() => []));
  const staying = members.filter(({ id, status }) => id !== node.id && status !== "left");
  const before = await findDrain(client, node);
  const written = await client.write("POST /v1/nodes/{id}/leave", { id: node.id });
  if (before !== null) noteLeftBehind(before);
  if (!json && !quiet) {
    for (const { slot, step, message, hasFailed } of before?.tasks ?? [])
      if (step === "stays" && hasFailed !== true) note(`${slot} stops: ${message}`);
    for (const line of data) note(line);
    if (staying.length === 2)
      note(
        "Two nodes remain, and only one of them votes. While that one is down, nothing can change. `orch node add` adds a third.",
      );
  }
  const contextName = client.endpoint.ssh?.context?.name;
  const dropped = contextName === undefined ? null : dropMachine(contextName, node, staying);
  if (dropped !== null && !json && !quiet) note(dropped);
  if (!wait) {
    if (json) return printJson(written);
    if (quiet) return print(node.id);
    for (const line of knownSecretsNotes(node.name, written)) note(line);
    return note(`Node ${node.name} is leaving. \`orch node ls\` shows its progress.`);
  }
  // The first line shows the node as it was before the request, because the node may give away its
  // tasks and its vote within milliseconds.
  await untilGone(context, node, LEAVE);
  if (json) return printJson({ id: node.id, name: node.name, left: true, knew: written.knew });
  if (quiet) return print(node.id);
  for (const line of knownSecretsNotes(node.name, written)) note(line);
  note(`Node ${node.name} has left the cluster.`);
}

/** A worker may not read about volumes, so it asks if one of its tasks cannot move. */
async function mayStopTasks(client: Client, node: NodeView): Promise<boolean> {
  const drain = await findDrain(client, node);
  const stuck = drain?.tasks.filter(({ step }) => step === "stays") ?? [];
  if (stuck.length === 0) return true;
  for (const { slot, message } of stuck) note(`${slot} would stop: ${message}`);
  note(
    `On a full member, \`orch node drain ${node.name} --with-data\` moves tasks with their data.`,
  );
  return confirms(`Leave without moving ${stuck.length === 1 ? "it" : "them"}?`);
}

/** Asks if the node has data that could still move, or if a volume would be without a copy. */
async function mayLeaveData(client: Client, node: NodeView): Promise<boolean> {
  const { id, name } = node;
  const drain = await findDrain(client, node);
  const own = dataOn(await readData(client), id)
    .filter(({ nodeStatus, startsEmpty }) => nodeStatus === "ready" && !startsEmpty)
    .filter((volume) => !drain?.mirrored?.some((each) => each.name === volume.name));
  const bare = drain?.missingCopies.filter(({ copies }) => !copies) ?? [];
  for (const line of copyWarnings(bare)) note(line);
  if (own.length === 0) return bare.length === 0 || confirms("Leave without a new copy?");
  note(`The data of ${volumesInWords(own)} would stay on ${name}, out of reach of its services.`);
  note(`\`orch node drain ${name} --with-data\` moves it first.`);
  return confirms("Leave without moving it?");
}

/**
 * `orch node rm NODE [--force]`. Waits until the node is no longer a member, because the cluster
 * removes a voter or standby only after it has given up its copy of the log.
 */
export async function nodeRm(context: CommandContext, name: string, force: boolean): Promise<void> {
  const { client, json, quiet } = context;
  const node = await client.get("/v1/nodes/{id}", { id: name });
  const data = await dataNotes(client, node, false);
  const written = await client.remove("/v1/nodes/{id}", { id: node.id, force: force || undefined });
  const remaining = await findNode(client, node);
  if (remaining !== null) await untilGone(context, remaining, REMOVAL);
  if (!json && !quiet) for (const line of data) note(line);
  if (json) return printJson(written);
  if (quiet) return print(node.id);
  for (const line of knownSecretsNotes(node.name, written)) note(line);
  note(`Node ${node.name} was removed.`);
}

/**
 * Says which data stays on the machine of a node that goes. Call this before the node leaves,
 * because the client may be connected to that node. `isGentle`: the node stays for a switch.
 */
async function dataNotes(
  client: Client,
  member: NodeView,
  isGentle: boolean,
): Promise<readonly string[]> {
  const { id, name, status } = member;
  const data = await readData(client);
  const volumes = await client.get("/v1/volumes");
  const names = new Set(volumes.filter(({ node }) => node === id).map((volume) => volume.name));
  const replicas = data.volumes.filter(({ node, startsEmpty }) => node === id && startsEmpty);
  for (const replica of replicas) names.delete(replica.name);
  const drain = await findDrain(client, member);
  const mirrored = dataOn(data, id).filter(
    ({ name: volume, mirror }) =>
      mirror?.state === "current" ||
      (isGentle && drain?.mirrored?.some((each) => each.name === volume)),
  );
  for (const volume of mirrored) names.delete(volume.name);
  const own = dataOn(data, id).filter(
    (each) => each.isTied && !each.startsEmpty && !mirrored.includes(each),
  );
  const copied = own.filter(({ copies }) => copies.length > 0);
  const saved = own.filter((each) => !copied.includes(each) && each.backups.some(({ at }) => at));
  const exposed =
    data?.volumes.filter(
      ({ copies }) => copies.length > 0 && copies.every(({ node }) => node === id),
    ) ?? [];
  const short = drain?.missingCopies.filter(
    (each) => !exposed.some((other) => other.name === each.name && other.slot === each.slot),
  );
  return [
    mirrored.length > 0 &&
      `The data of ${volumesInWords(mirrored)} goes on at its mirror, and its services restart there.`,
    replicas.length > 0 &&
      `The data of ${volumesInWords(replicas)} stays on the machine of ${name}. Each replica starts empty on a free node, once the other replicas are healthy.`,
    names.size > 0 &&
      `The data of ${listInWords([...names])} stays on the machine of ${name}, and the services that use it wait for that machine.`,
    own.length > 0 &&
      status !== "down" &&
      `To move it without a loss, run \`orch node rejoin\` there, and then \`orch node drain ${name} --with-data\`.`,
    copied.length > 0 &&
      `\`orch volume recover NAME\` starts from a copy of ${volumesInWords(copied)}.`,
    saved.length > 0 &&
      `\`orch volume restore NAME\` starts from a backup of ${volumesInWords(saved)}.`,
    names.size > copied.length + saved.length &&
      "To start them elsewhere without the data, run `orch volume forget NAME --slot N`, as `orch ps` shows it.",
    exposed.length > 0 &&
      `Warning: the last copy of ${volumesInWords(exposed)} goes with ${name}. \`orch volume copy NAME\` makes a new one while the volume's node is up.`,
    ...snapshotNotes(data?.kept.filter(({ node }) => node === id) ?? []),
    ...(short ?? []).map(({ summary }) => `Warning: ${summary}.`),
  ].filter((line) => line !== false);
}

/**
 * Reads the node again after each event about it, and every few seconds, until it is no longer a
 * member.
 */
async function untilGone(
  { client, json, quiet, timeoutMs }: CommandContext,
  node: NodeView,
  departure: Departure,
): Promise<void> {
  const limitMs = timeoutMs ?? WAIT_MS;
  const deadlineMs = performance.now() + limitMs;
  const lines = new Progress({ json, quiet });
  const changes = new ChangeWatch(client, {
    concerns: (event) => event.node === node.id || (departure.movesTasks && event.type === "task"),
    gatherMs: GATHER_MS,
    signal: null,
  });
  let now: NodeView | null = node;
  try {
    while (now !== null) {
      const progress = departure.progress(now);
      lines.set({ key: node.name, text: progress });
      const leftMs = deadlineMs - performance.now();
      if (leftMs <= 0) {
        throw new OrchError(departure.tooLate(node.name, progress, Math.round(limitMs / 1_000)));
      }
      if (await hasLeft(changes, leftMs)) return;
      if (departure.movesTasks) requireMoves(await findDrain(client, node));
      now = await findNode(client, node);
    }
  } finally {
    changes.stop();
    lines.close();
  }
}

/** Throws OrchError `conflict` if the replacement of a task of the leaving node cannot run. */
function requireMoves(view: DrainView | null): void {
  const tasks = view?.tasks.filter(({ hasFailed }) => hasFailed === true) ?? [];
  if (view === null || tasks.length === 0) return;
  const lines = tasks.map(({ slot, message }) => `  ${slot}: ${message}`);
  const message = [`Node ${view.name} is leaving, but ${taskCount(tasks)} cannot move`, ...lines];
  const hint =
    "The node still leaves, and stops its tasks within three minutes. Remove the cause: the cluster keeps trying to start them elsewhere.";
  throw new OrchError(fault("conflict", message.join("\n"), hint, { node: view.node, tasks }));
}

/**
 * Waits for a change. Returns true if the answering node ends the event stream because it has left.
 */
async function hasLeft(changes: ChangeWatch, waitMs: number): Promise<boolean> {
  try {
    await changes.next(waitMs);
    return false;
  } catch (error) {
    if (isRemoved(error)) return true;
    throw error;
  }
}

function isRemoved(error: unknown): boolean {
  return error instanceof OrchError && error.fault.code === "removed";
}

/**
 * Reads the node or a part of it. Returns null if the cluster or the node itself says that it is no
 * longer a member.
 */
function findNode(client: Client, { id }: NodeView): Promise<NodeView | null> {
  return client.find("/v1/nodes/{id}", { id }).catch(ifRemoved);
}

function findDrain(client: Client, { id }: NodeView): Promise<DrainView | null> {
  return client.find("/v1/nodes/{id}/drain", { id }).catch(ifRemoved);
}

function ifRemoved(error: unknown): null {
  if (isRemoved(error)) return null;
  throw error;
}

const SEATS: Readonly<Record<NonNullable<NodeView["role"]>, string>> = {
  voter: "still a voter",
  standby: "still a standby",
  member: "no longer a voter or standby",
};

const LEAVE: Departure = {
  movesTasks: true,
  progress: (node) => {
    const { tasks } = node;
    const count =
      tasks === null || tasks === 0 ? "no tasks" : `${tasks} task${tasks === 1 ? "" : "s"}`;
    return `${count} left, ${seatOf(node)}`;
  },
  tooLate: (name, progress, limitS) =>
    fault(
      "unknown",
      `The node has not left after ${limitS} s (${name}: ${progress})`,
      "It is still leaving, and `orch node ls` shows its progress. If the machine is gone for good, or its tasks do not end, use `orch node rm`.",
    ),
};

const REMOVAL: Departure = {
  movesTasks: false,
  progress: seatOf,
  tooLate: (name, progress, limitS) =>
    fault(
      "unknown",
      `Node ${name} is still a member after ${limitS} s (${progress})`,
      "Its removal goes on, and `orch node ls` shows when the node is gone. `orch cluster status` shows whether enough voters are up.",
    ),
};

/** Describes the node's part in Raft, and whether the node is away. */
function seatOf({ status, role }: NodeView): string {
  const away = status === "down" || status === "suspect" ? ` (${status})` : "";
  return `${SEATS[role ?? "member"]}${away}`;
}
