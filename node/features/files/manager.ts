import { randomBytes } from "node:crypto";
import { z } from "zod";
import type { FilesInput } from "../../../contract/data/volume-files.ts";
import { decodeInput, decodeOutput, encodeInput, encodeOutput } from "../../../lib/channel.ts";
import { faultOf, OrchError } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { VolumeRecord } from "../../../state/tasks/volume.ts";
import { type BackupParts, presentState, storedCredentials, write } from "../backups/context.ts";
import { listSnapshots, snapshotsToRestore } from "../backups/repository.ts";
import { recordNamed, usualTarget } from "../backups/restore-plan.ts";
import { targetNamed } from "../backups/targets.ts";
import {
  chooseBackup,
  chooseKept,
  type Chosen,
  locate,
  requireInPlace,
  type Wanted,
} from "./choice.ts";
import { encodeStep, EXIT } from "./requests.ts";
import type { Asked, FilesParts, Messages } from "./work.ts";

export type ManagerParts = Pick<BackupParts, "loop" | "vault" | "log"> &
  Omit<FilesParts, "nodeName">;

interface Call {
  readonly volume: string;
  readonly input: FilesInput;
  readonly messages: Messages;
  readonly signal: AbortSignal;
}

/**
 * Chooses the source, and passes the channel on. A restore needs the volume to stay where it is,
 * so the manager checks that at the start, at the user's answer, and at the end. The answer goes
 * on only when the log has a row for the files that are set aside.
 */
export async function* direct(
  parts: ManagerParts,
  call: Call,
  open: (node: NodeId | null, asked: Asked, messages: Messages) => Messages,
): Messages {
  const { volume, input, messages } = call;
  yield encodeOutput({ kind: "started", hasTerminal: false, file: null });
  const state = await presentState(parts);
  const record = recordNamed(state, volume, input.slot);
  const wanted = locate(state, record, input.path);
  const chosen =
    chooseKept(state, record, wanted, input) ??
    (await findBackup(parts, state, record, wanted, call));
  const { source, from, node } = chosen;
  const check = async (): Promise<void> => {
    if (input.action === "restore") requireInPlace(await presentState(parts), record, chosen);
  };
  await check();
  yield encodeStep({ source });
  const [aside, question] = [asideName(), Promise.withResolvers<number | null>()];
  const accept = async (): Promise<void> => {
    const bytes = await question.promise;
    await check();
    if (bytes === null) return;
    const where = { volume: record.name, slot: record.slot, node: record.node, part: wanted.part };
    await write(parts, { kind: "files-aside", ...where, generation: aside, bytes });
  };
  const answer: { checked?: Promise<void> } = {};
  async function* passed(): Messages {
    for await (const message of messages) {
      if (decodeInput(message).kind === "stdin") answer.checked ??= accept();
      yield await (answer.checked ?? Promise.resolve()).then(
        () => message,
        () => encodeInput({ kind: "stdin-end" }),
      );
    }
  }
  const credentials = source.target === null ? null : storedCredentials(parts, source.target);
  const order = { ...wanted, action: input.action, aside, from };
  for await (const message of open(node, { order, credentials }, passed())) {
    const bytes = input.action === "restore" ? bytesAside(message) : undefined;
    if (bytes !== undefined) question.resolve(bytes);
    if (Buffer.compare(message, EXIT) === 0) {
      question.resolve(null);
      await answer.checked?.then(() => check().catch(explainLate));
    }
    yield message;
  }
}

function asideName(): string {
  const time = new Date()
    .toISOString()
    .replaceAll(/[-:]|\..*/gu, "")
    .replace("T", "-");
  return `replaced-${time}-${randomBytes(2).toString("hex")}`;
}

const questionSchema = z.object({ aside: z.object({ bytes: z.int().min(0).nullable() }) });

/** Undefined unless this is the message after which the node waits for the answer. */
function bytesAside(message: Uint8Array): number | null | undefined {
  const output = decodeOutput(message, () => ({ kind: "stdout-end" }));
  if (output.kind !== "stderr") return undefined;
  return questionSchema.safeParse(parseJson(Buffer.from(output.data).toString())).data?.aside.bytes;
}

function explainLate(error: unknown): never {
  const reason = faultOf(error);
  const message = `The files were written, but may not have stayed. ${reason.message}`;
  throw new OrchError({ ...reason, message });
}

async function findBackup(
  parts: ManagerParts,
  state: ClusterState,
  record: VolumeRecord,
  wanted: Wanted,
  { input, signal }: Call,
): Promise<Chosen> {
  const { name, repository } = targetNamed(state, input.target ?? usualTarget(state, record));
  const credentials = storedCredentials(parts, name);
  const listing = await parts.repositories.use({ repository, credentials, signal }, listSnapshots);
  const all = snapshotsToRestore(listing, input.snapshot ?? input.atMs);
  // A round may have begun meanwhile.
  return chooseBackup(all, targetNamed(await presentState(parts), name), record, wanted, input);
}
