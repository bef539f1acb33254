import type {
  ArtifactDraft,
  BlobView,
  CopyView,
  HoldingsView,
  Manifest,
  StoringView,
} from "../../../contract/artifacts.ts";
import { type Fault, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { NodeId } from "../../../state/ids.ts";
import { pollUntil, whileWaiting } from "../../../io/waits.ts";
import { type Artifacts, REPORT_MS } from "./artifacts.ts";
import { COPIES } from "./manifest.ts";
import {
  checkScoped,
  isScoped,
  MAX_SCOPED_BYTES,
  scopedDraft,
  scopedKey,
  UploadQuota,
} from "./scopes.ts";
import { uploadPart } from "./store.ts";
import { stampOf } from "./times.ts";

/** A client waits for this many copies, so that the artifact survives the loss of any node. */
const AWAITED_COPIES = 2;
const OVERTAKEN_MS = 2_000;
const LOOK_MS = 5;
/** The copies go on without the client, so that the last one is made too. */
const NEVER = new AbortController().signal;

/**
 * Takes artifacts from clients, and hands them to their holders. All methods throw OrchError.
 * `scope` is that of the client's token: see scopes.ts.
 */
export class Uploads {
  readonly #artifacts: Artifacts;
  readonly #self: NodeId;
  readonly #quota = new UploadQuota();

  constructor(artifacts: Artifacts, self: NodeId) {
    this.#artifacts = artifacts;
    this.#self = self;
  }

  async find(
    asked: Record<"keys" | "blobs", string[]>,
    scope: string | null,
  ): Promise<HoldingsView> {
    // A client knows the key of its image either from its engine or from its job.
    const keys = asked.keys.flatMap((key) => (scope === null ? key : [key, scopedKey(scope, key)]));
    const { held, blobs } = await this.#artifacts.find({ ...asked, keys });
    const manifests = held.map(({ manifest }) => manifest);
    return { manifests: manifests.filter((it) => scope === null || isScoped(it, scope)), blobs };
  }

  /** A piece may be repeated. Returns how many bytes of the blob have arrived. */
  async write(
    upload: string,
    hash: string,
    offset: number,
    piece: Uint8Array,
    scope: string | null,
  ): Promise<number> {
    const { store, room } = this.#artifacts;
    const part = uploadPart(upload, hash);
    // A client sends two pieces at once, and the second may overtake the first.
    const waitMs = store.partBytes(part) > 0 ? OVERTAKEN_MS : 0;
    if (!(await pollUntil(() => offset <= store.partBytes(part), waitMs, LOOK_MS)))
      throw lacks(hash);
    if (scope !== null) this.#quota.take(scope, piece.length, performance.now());
    await room.require(piece.length);
    await store.write(part, offset, [piece]);
    this.#artifacts.forward(upload, hash);
    return store.partBytes(part);
  }

  /** Yields how far each copy is, until enough of them are stored. */
  async *put(sent: ArtifactDraft, scope: string | null = null): AsyncIterable<StoringView> {
    const draft = scope === null ? sent : scopedDraft(scope, sent);
    if (scope !== null) this.#quota.take(scope, 0, performance.now());
    const copies = new Map<NodeId, CopyView>();
    const enough = Promise.withResolvers<void>();
    const work = async (): Promise<void> => this.#spread(draft, copies, enough.resolve);
    this.#artifacts.store.using(draft.blobs, work).then(enough.resolve, enough.reject);
    const view = (isDone: boolean): StoringView => ({ isDone, copies: [...copies.values()] });
    yield* whileWaiting(enough.promise, () => view(false), REPORT_MS);
    yield view(true);
  }

  async #spread(
    { upload, blobs: hashes, ...about }: ArtifactDraft,
    copies: Map<NodeId, CopyView>,
    onEnough: () => void,
  ): Promise<void> {
    const artifacts = this.#artifacts;
    const { store, holders } = artifacts;
    let leftBytes = isScoped(about) ? MAX_SCOPED_BYTES : Infinity;
    for (const hash of hashes)
      if (store.partBytes(uploadPart(upload, hash)) > 0)
        leftBytes -= (await store.admit(uploadPart(upload, hash), hash, leftBytes)).bytes;
    const question = { only: { keys: [about.key], names: [about.name] }, blobs: [...hashes] };
    const answers = await artifacts.ask([this.#self, ...holders], question);
    const known = [...answers.values()].flatMap((answer) => answer.blobs);
    const blobs = hashes.map((hash): BlobView => {
      const blob = known.find((each) => each.hash === hash);
      if (blob === undefined) throw lacks(hash);
      return blob;
    });
    const earlier = [...answers.values()].flatMap(({ manifests }) => manifests);
    const wasPushed = earlier.some(
      (held) => held.key === about.key && held.name === about.name && held.origin === "push",
    );
    const origin = wasPushed ? "push" : about.origin;
    const addedAtMs = stampOf(about.name, earlier, artifacts.dateMs);
    const manifest: Manifest = { ...about, origin, blobs, addedAtMs };
    if (isScoped(manifest)) checkScoped(manifest, earlier);
    const failures: Fault[] = [];
    const stored = (): number => [...copies.values()].filter(isStored).length;
    // If a holder fails, the next one steps in.
    const queue = holders.filter((id) => answers.get(id)?.mayHold).values();
    const copy = async (): Promise<void> => {
      for (const node of queue) {
        const failure = await this.#copy(node, manifest, [...answers.keys()], copies);
        if (stored() >= AWAITED_COPIES) onEnough();
        if (failure === null) return;
        failures.push(failure);
      }
    };
    await Promise.all(Array.from({ length: COPIES }, copy));
    if (stored() > 0) return;
    const hint = "Check `orch node ls`, and that not every node has `--image-budget 0`.";
    const { message, ...rest } = failures[0] ?? fault("unreachable", "No holder answers", hint);
    throw new OrchError({ ...rest, message: `No node can hold ${about.name}. ${message}` });
  }

  async #copy(
    node: NodeId,
    manifest: Manifest,
    sources: readonly NodeId[],
    copies: Map<NodeId, CopyView>,
  ): Promise<Fault | null> {
    const { name } = this.#artifacts.named(node);
    let copy: CopyView = { node: name, state: "copying", doneBytes: 0, totalBytes: 0, message: "" };
    try {
      for await (const amount of this.#artifacts.take(node, manifest, sources, NEVER)) {
        copy = { ...copy, ...amount };
        copies.set(node, copy);
      }
      copies.set(node, { ...copy, state: "stored" });
      return null;
    } catch (error) {
      const failure = faultOf(error);
      copies.set(node, { ...copy, state: "failed", message: failure.message });
      return failure;
    }
  }
}

function isStored({ state }: CopyView): boolean {
  return state === "stored";
}

function lacks(hash: string): OrchError {
  const message = `This node lacks bytes of ${hash}`;
  return new OrchError(fault("not-found", message, "Send the blob again, to one node.", { hash }));
}
