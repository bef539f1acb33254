import type { JobSnapshotView } from "../contract/data/snapshots.ts";
import type {
  KeptView,
  OperationView,
  VolumeDataView,
  VolumeDetails,
} from "../contract/data/volume-data.ts";
import { fault, OrchError } from "../lib/errors.ts";
import { listInWords } from "../lib/words.ts";
import type { Client } from "./client/client.ts";
import { usageError } from "./errors.ts";

type Reader = Pick<Client, "get">;

/** Reads all that is known about one volume, or about all. */
export function readData(
  client: Reader,
  volume?: string,
  measure: boolean = false,
): Promise<VolumeDataView> {
  return client.get("/v1/volume-data", { volume, measure });
}

/** Returns the records that a name or a short name and --slot mean. There is at least one. */
export async function readReplicas(
  client: Reader,
  name: string,
  slotText: string | undefined,
): Promise<readonly [VolumeDetails, ...VolumeDetails[]]> {
  const slot = readSlot(slotText);
  const { volumes, kept } = await readData(client, name);
  const [first, ...others] = volumes.filter((each) => slot === null || each.slot === slot);
  if (first !== undefined) return [first, ...others];
  if (volumes.length > 0)
    throw new OrchError(fault("not-found", `${name} has no replica ${slot}`, slotHint(volumes)));
  if (kept.every(({ isBeingDeleted, kind }) => isBeingDeleted || kind === "work"))
    throw new OrchError(
      fault("not-found", `No node has data of ${name}`, "`orch volume ls` shows the volumes.", {
        volume: name,
      }),
    );
  const hint = `Run its job first. Then \`orch volume recover ${name} --from NODE\` brings kept data back.`;
  throw new OrchError(fault("not-found", `No service uses ${name}`, hint, { volume: name }));
}

/** Like `readReplicas`, but throws OrchError `usage` if the user has to choose one. */
export async function readReplica(
  client: Reader,
  name: string,
  slotText: string | undefined,
): Promise<VolumeDetails> {
  const all = await readReplicas(client, name, slotText);
  // The replicas on one node always go together.
  if (all.every(({ node }) => node === all[0].node)) return all[0];
  throw usageError(`Each replica has its own ${name}`, slotHint(all));
}

function slotHint(volumes: readonly VolumeDetails[]): string {
  const places = volumes.map(({ slot, nodeName }) => `${slot} is on ${nodeName}`);
  return `Choose one with --slot: ${listInWords(places)}.`;
}

export function readSlot(text: string | undefined): number | null {
  if (text === undefined) return null;
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  const hint = "Give the number of the replica, as `orch volume ls` shows it.";
  throw usageError(`Invalid --slot "${text}"`, hint);
}

/** What a list shows below the volumes: open and failed operations, and data that nobody wants. */
export function noteworthy({ volumes, kept }: VolumeDataView): {
  readonly operations: readonly OperationView[];
  readonly kept: readonly KeptView[];
} {
  const operations = new Map(
    volumes.flatMap((each) => each.operations).map((each) => [each.id, each]),
  );
  return {
    operations: [...operations.values()].filter(
      ({ finishedAt, failure }) => !finishedAt || failure,
    ),
    kept: kept.filter(
      ({ isWanted, isBeingDeleted, kind, trouble }) =>
        !isWanted && (!isBeingDeleted || kind !== "work" || trouble),
    ),
  };
}

/** The word with which lists say how much a snapshot can be trusted. */
export function snapshotState({ isComplete, hasWorked, lacking = [] }: JobSnapshotView): string {
  if (!isComplete) return "incomplete";
  if (lacking.length > 0) return "partial";
  return hasWorked ? "worked" : "unproven";
}

/** Returns the data that a drain with data would take from the node. */
export function dataOn(data: VolumeDataView, node: string): readonly VolumeDetails[] {
  return data.volumes.filter((each) => each.node === node && each.isUsed && !each.isAbandoned);
}
