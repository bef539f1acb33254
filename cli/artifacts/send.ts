import { type ArtifactAbout, type HoldingsView } from "../../contract/artifacts.ts";
import { faultOf, OrchError } from "../../lib/errors.ts";
import { fileAsBlob, hashOfFile } from "../../runtime/blobs.ts";
import { parseAnswer } from "../boundary.ts";
import type { Client } from "../client/client.ts";
import { lostFault } from "../client/faults.ts";
import type { ProgressLine } from "../output/progress-lines.ts";
import { Upload } from "./upload.ts";

export type Report = (line: ProgressLine) => void;

/** Uploads the blobs of an artifact that the cluster lacks. Returns the hashes of all. */
type Prepare = (upload: Upload) => Promise<readonly string[]>;

const ATTEMPTS = 3;
/** The node that had the first pieces has gone, or a holder has lost a blob meanwhile. */
const PASSING: ReadonlySet<string> = new Set(["not-found", "unreachable"]);
const NO_ROOM: ReadonlySet<string> = new Set(["too-large", "data-unwritable"]);

export function findHeld(
  client: Client,
  keys: readonly string[],
  blobs: readonly string[],
): Promise<HoldingsView> {
  return client.ask("/v1/artifacts/find", { body: { keys, blobs } });
}

/** Sends a file unless the cluster has it, and returns its key. */
export async function sendFile(
  client: Client,
  { kind, name, path }: Readonly<{ kind: "package" | "folder"; name: string; path: string }>,
  report: Report,
): Promise<string> {
  const key = await hashOfFile(path);
  const about = { kind, name, key, architecture: null, createdMs: null, origin: "job" } as const;
  await sendArtifact(client, about, report, async (upload) => {
    const isKnown = (await findHeld(client, [], [key])).blobs.length > 0;
    if (!isKnown) await upload.sendFiles(new Map([[key, path]]), fileAsBlob);
    return [key];
  });
  return key;
}

/** Returns when two nodes have the artifact on their disks, or all that can. Throws OrchError. */
export async function sendArtifact(
  client: Client,
  about: ArtifactAbout,
  report: Report,
  prepare: Prepare,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const upload = new Upload(client, (doneBytes, totalBytes) =>
      report({ key: about.name, text: "sends", doneBytes, totalBytes }),
    );
    let isUploaded = false;
    try {
      const blobs = await prepare(upload);
      isUploaded = true;
      return await store(client, { ...about, blobs, upload: upload.id }, report);
    } catch (thrown) {
      if (!isUploaded && upload.failure === null) throw thrown;
      const error = upload.failure ?? thrown;
      const { code, message } = faultOf(error);
      const isFull = !isUploaded && client.hasOthers && NO_ROOM.has(code);
      if (attempt === ATTEMPTS || !(isFull || PASSING.has(code))) throw error;
      const text = `${message}. ${isFull ? "Trying another node" : "Sending it again"}`;
      report({ key: about.name, text, isWarning: true });
      if (isFull) client.passOverEndpoint();
    }
  }
}

async function store(
  client: Client,
  draft: ArtifactAbout & { readonly blobs: readonly string[]; readonly upload: string },
  report: Report,
): Promise<void> {
  const key = draft.name;
  for await (const line of client.askLines("/v1/artifacts", { body: draft })) {
    const answer = parseAnswer(line);
    if ("fault" in answer) throw new OrchError(answer.fault);
    const {
      failed = [],
      stored = [],
      copying = [],
    } = Object.groupBy(answer.copies, (c) => c.state);
    if (answer.isDone) {
      const isAlone = stored.length + copying.length === 1 && failed.length > 0;
      const why = failed.map(({ message }) => message).join(". ");
      const text = `only node ${stored[0]?.node} holds ${key}. ${why}`;
      if (isAlone) report({ key, text, isWarning: true });
      return;
    }
    const sum = (field: "doneBytes" | "totalBytes"): number =>
      [...stored, ...copying].reduce((bytes, copy) => bytes + copy[field], 0);
    if (sum("totalBytes") > 0)
      report({
        key,
        text: "copies to other nodes",
        doneBytes: sum("doneBytes"),
        totalBytes: sum("totalBytes"),
      });
  }
  throw lostFault(client.endpoint, "the answer has ended early");
}
