import { existsSync } from "node:fs";
import { fault, OrchError } from "../../../lib/errors.ts";
import { plainLines } from "../../../lib/plain.ts";
import { orchVersion } from "../../../runtime/installation.ts";
import { ClusterState, decodeEnvelope } from "../../../state/cluster.ts";
import { nodeId } from "../../../state/ids.ts";
import { isoTime } from "../../../lib/time.ts";
import { newClusterId, newSecret } from "../../network/cluster-id.ts";
import {
  type RecoveredMember,
  type RecoverySurvey,
  recoveryWrite,
  surveyRecovery,
} from "../../core/recover.ts";
import { openDataDir } from "../../storage/data-dir.ts";
import { openDisk } from "../../storage/disk.ts";
import { hostPortOf } from "../../network/join-target.ts";
import { formatToken } from "../../network/libp2p/token.ts";
import { readState } from "../../storage/snapshot-transfer.ts";
import type { Disk, DiskImage, Identity } from "../../core/ports/disk.ts";
import { answerAt, INTERRUPTED } from "../../../runtime/local/prompt.ts";
import { SealingKey } from "../../features/secrets/sealing-key.ts";
import { clearRemoved } from "./removed.ts";

export interface RecoverFlags {
  readonly dataDir: string;
  /** Whether to recover without asking for confirmation. */
  readonly yes: boolean;
}

/**
 * Runs `orch cluster recover`, which makes a new cluster out of the data folder of one surviving
 * node. That node must not be running. First shows what the folder contains, and asks for
 * confirmation. Before the confirmation, nothing is changed. If the folder was already recovered
 * and its node has not run since, the folder stays as it is. Returns the exit code: 0, or 130 after
 * Ctrl-C. Throws OrchError.
 */
export async function recoverCluster({ dataDir, yes }: RecoverFlags): Promise<number> {
  if (!existsSync(dataDir)) {
    const hint = "Name the data folder of a surviving node with --data-dir.";
    throw new OrchError(fault("not-initialized", `There is no data folder ${dataDir}`, hint));
  }
  const folder = await openDataDir(dataDir, orchVersion(), say);
  try {
    const { disk, image } = await openDisk(folder);
    try {
      const sealingKey = new SealingKey(folder.path);
      return await recover(disk, image, dataDir, yes, sealingKey, () => clearRemoved(folder.path));
    } finally {
      await disk.close();
    }
  } finally {
    folder.release();
  }
}

/**
 * Shows what the folder contains, asks for confirmation and writes the new identity. Just before
 * that write it calls `begin`, which deletes the note that the node was removed. If the note were
 * deleted after the write, a crash between the two steps would leave a recovered node that refuses
 * to start.
 */
async function recover(
  disk: Disk,
  image: DiskImage,
  dataDir: string,
  yes: boolean,
  sealingKey: SealingKey,
  begin: () => void,
): Promise<number> {
  const state =
    image.snapshot === null ? new ClusterState() : await readState(disk, image.snapshot);
  const found = surveyRecovery(image, state);
  if ("code" in found) throw new OrchError(found);
  const { self } = found.survey;
  const address = hostPortOf(state.nodes.get(nodeId(self.id))?.addresses[0]);
  if (isRecovered(image)) {
    // Do not create another token, because the first one may have been handed out.
    say(`${dataDir} was already recovered, and its node has not run since. Nothing was changed.`);
    for (const line of nextSteps(found.identity, self.name, dataDir, address)) say(line);
    return 0;
  }
  for (const line of surveyLines(found.survey, dataDir)) say(line);
  if (!yes && (await ask()) === "interrupted") {
    process.stderr.write("\nNothing was changed.\n");
    return INTERRUPTED;
  }
  const secrets = { clusterId: newClusterId(), joinSecret: newSecret(), memberSecret: newSecret() };
  begin();
  const { id } = state.keys.sealing;
  const isKeyLost = sealingKey.find(id) === undefined;
  // The new cluster has no other node that could have the key.
  if (isKeyLost) await sealingKey.create();
  await disk.write(recoveryWrite(found, secrets, isKeyLost && id !== null ? { isKeyLost } : {}));
  say("");
  if (isKeyLost && state.secrets.size > 0) {
    say(
      "The key that opens the secrets was missing, so there is a new one. Set all secrets again with",
    );
    say("`orch secret set`, and run the jobs again that bring their own.");
  }
  const identity = { ...found.identity, ...secrets };
  for (const line of nextSteps(identity, self.name, dataDir, address)) say(line);
  return 0;
}

/**
 * Whether the folder was recovered and its node has not run since. This is the case if the recovery
 * is the last entry of the log.
 */
function isRecovered({ identity, entries }: DiskImage): boolean {
  const last = entries.at(-1);
  if (last === undefined || last.kind !== "normal" || last.data.length === 0) return false;
  const { command } = decodeEnvelope(last.data);
  return command.kind === "cluster-recover" && command.clusterId === identity?.clusterId;
}

function nextSteps(
  { clusterId, joinSecret }: Pick<Identity, "clusterId" | "joinSecret">,
  name: string,
  dataDir: string,
  address: string,
): string[] {
  const secret = new Uint8Array(Buffer.from(joinSecret, "base64url"));
  const token = formatToken({ clusterId, secret });
  return [
    `This is cluster ${clusterId} now, with ${name} as its only node.`,
    `  run it:         orch node start --data-dir ${dataDir}`,
    `  add a machine:  orch node join ${address}`,
    `  join token:     ${token}`,
    "The other machines must join again, each with an empty data folder. First stop their nodes and",
    "their tasks, because this cluster cannot reach them and starts the tasks elsewhere.",
  ];
}

/** The lines that show the survey to the person who has to decide. */
export function surveyLines(survey: RecoverySurvey, dataDir: string): string[] {
  const { self, others, lastDateMs, uncommitted, commitIndex, lastIndex, isSoleVoter } = survey;
  const beyond =
    uncommitted === 0
      ? "no more entries"
      : `${uncommitted} more entries, which are kept because some may have been acknowledged`;
  const lost = isSoleVoter
    ? "nothing: this node was the only voter"
    : "entries that only the other voters have, if there are any";
  return [
    `Data folder:  ${dataDir}`,
    `Cluster:      ${survey.clusterId}`,
    `Survivor:     ${describe(self)}`,
    `Last entry:   index ${lastIndex}, term ${survey.lastTerm}; the last command was written ${isoTime(lastDateMs)}`,
    `Committed:    known up to index ${commitIndex}; ${beyond}`,
    `Term:         ${survey.term}`,
    `Holds:        ${survey.jobs} jobs, ${survey.configs} configs, ${survey.tasks} tasks that have not ended`,
    `May be lost:  ${lost}`,
    others.length === 0
      ? "Cut off:      no other nodes"
      : `Cut off:      ${others.map(describe).join("\n              ")}`,
  ];
}

function describe({ id, name, role, tasks }: RecoveredMember): string {
  return `${name} (${role}, ${tasks} tasks) ${id}`;
}

async function ask(): Promise<"agreed" | "interrupted"> {
  if (!process.stdin.isTTY) {
    throw new OrchError(
      fault(
        "usage",
        "Recovery cuts off the other nodes for good, and there is no terminal to ask for confirmation",
        "Add --yes to recover without confirmation.",
      ),
    );
  }
  say("");
  say("This cannot be undone. If a majority of the voters can be brought back, do that instead.");
  const question = "Make this node a cluster of its own? (yes/no) ";
  const answer = await answerAt(process.stdin, process.stderr, question, "shown");
  if (answer === "interrupted") return answer;
  if (answer?.trim() === "yes") return "agreed";
  const hint = 'To recover after all, run the command again and answer "yes".';
  throw new OrchError(fault("conflict", "Nothing was changed", hint));
}

function say(line: string): void {
  process.stdout.write(`${plainLines(line)}\n`);
}
