import { join } from "node:path";
import { z } from "zod";
import {
  type BlobView,
  hashSchema,
  holdingsSchema,
  type HoldingsView,
  type Manifest,
  manifestSchema,
} from "../../../contract/artifacts.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { isSameName } from "../../../state/services/image.ts";
import type { Network } from "../../core/ports/network.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Asker, NamedNode, Read } from "../../network/peers/request.ts";
import { Repeated } from "../../../io/repeated.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { whileWaiting } from "../../../io/waits.ts";
import { type Held, heldOf } from "./plan.ts";
import { type Claims, Room } from "./room.ts";
import { ArtifactStore } from "./store.ts";
import { type Amount, Transfers } from "./transfers.ts";
import { spareOf, type Wants, wantsOf } from "./wants.ts";
import { Allowance } from "./allowance.ts";
import { Forwarding } from "./forwarding.ts";
import { COPIES, idOf } from "./manifest.ts";

/** How long nodes have to say what they hold. */
const ASK_MS = 3_000;
const SWEEP_MS = 60_000;
/** How often a node that works on an artifact says how far it is. */
export const REPORT_MS = 250;

/** Null as `only` asks for all manifests. */
export const HOLDINGS = {
  schema: z.object({
    kind: z.literal("holdings"),
    only: z.object({ keys: z.array(z.string()), names: z.array(z.string()) }).nullable(),
    blobs: z.array(hashSchema),
  }),
  answer: holdingsSchema.extend({ mayHold: z.boolean() }),
} as const;
type HoldingsQuestion = Omit<z.infer<typeof HOLDINGS.schema>, "kind">;
type Holdings = DataOf<typeof HOLDINGS.answer>;

/** The answer ends when the node has the artifact on its disk. */
export const TAKE = {
  schema: z.object({
    kind: z.literal("take"),
    manifest: manifestSchema,
    sources: z.array(z.string()),
  }),
  answer: z.object({ doneBytes: z.number(), totalBytes: z.number() }),
  relayed: null,
} as const;

interface Found {
  readonly held: readonly Held[];
  readonly blobs: HoldingsView["blobs"];
  /** Whether so many holders were silent that they may have all copies of something. */
  readonly isDoubtful?: boolean;
}

export interface ArtifactParts {
  readonly peers: Peers;
  readonly local: LocalNode;
  readonly network: Pick<Network, "isConnected">;
  readonly settings: Pick<NodeSettings, "name" | "dataDir" | "imageBudgetMib" | "minFreeDiskMib">;
  readonly log: (line: string) => void;
}

/** Finds, fetches and holds the artifacts of the cluster. See decision 0080. */
export class Artifacts {
  readonly store: ArtifactStore;
  readonly room: Room;
  readonly allowance: Allowance;
  readonly #parts: ArtifactParts;
  readonly #transfers: Transfers;
  readonly #forwarding: Forwarding;
  readonly #asker: Asker<z.infer<typeof HOLDINGS.schema>, Holdings>;
  readonly #readTake: Read<DataOf<typeof TAKE.schema>, Amount>;

  constructor(parts: ArtifactParts) {
    const { peers, settings } = parts;
    this.#parts = parts;
    this.store = new ArtifactStore(join(settings.dataDir, "artifacts"));
    this.room = new Room(this.store, settings);
    this.allowance = new Allowance(parts.local, this.store);
    this.#transfers = new Transfers(peers, this.store, this.allowance, (id) => this.named(id).name);
    this.#forwarding = new Forwarding(peers, this.store, this.room, this.#transfers);
    this.#asker = peers.question(HOLDINGS, (asked, { from }) => this.#holdings(asked, from));
    this.#readTake = peers.stream<DataOf<typeof TAKE.schema>, Amount>(
      TAKE,
      ({ manifest, sources }, { signal }) =>
        this.take(peers.self, manifest, sources.map(nodeId), signal),
    );
  }

  /** Begins to tidy the store. Returns a function that ends this. */
  start(): () => void {
    const sweeps = new Repeated(async () => {
      try {
        // A worker holds nothing, but it may have been a log holder.
        for (const manifest of this.#parts.local.node.isWorker ? this.store.manifests() : [])
          await this.store.remove(idOf(manifest), manifest.addedAtMs);
        await this.store.sweep(Date.now());
        if (this.store.keptBlobs.length > 0) await this.room.trim(this.#claims(null));
      } catch (error) {
        this.#parts.log(`Cannot tidy ${this.store.folder}: ${messageOf(error)}`);
      }
      return SWEEP_MS;
    });
    void sweeps.now();
    return () => sweeps.stop();
  }

  /** The cluster's date, which is the same on all nodes. */
  get dateMs(): number {
    return this.#parts.local.node.dateMs;
  }

  /**
   * The log holders that can be asked now. Their order is the same on all nodes, so the versions of
   * an image meet on the same nodes and share their layers.
   */
  get holders(): readonly NodeId[] {
    const { peers, local, network } = this.#parts;
    const others = local.node.memberList.others("holders").filter((id) => network.isConnected(id));
    return [...others, ...(local.node.holdsLog ? [peers.self] : [])].toSorted();
  }

  named(id: NodeId): NamedNode {
    return { id, name: this.#parts.local.node.memberList.find(id)?.name || id };
  }

  /** The answers of these nodes in their order, without those that are late. Never throws. */
  async ask(
    nodes: readonly NodeId[],
    question: HoldingsQuestion,
    limitMs: number = ASK_MS,
  ): Promise<ReadonlyMap<NodeId, Holdings>> {
    const unique = [...new Set(nodes)];
    const named = unique.map((id) => this.named(id));
    const answers = await this.#asker.all(named, { kind: "holdings", ...question }, limitMs);
    return new Map(unique.flatMap((id) => [answers.get(id) ?? []].flat().map((own) => [id, own])));
  }

  /** What the holders and this node have of these artifacts and blobs. */
  async find(
    { keys = [], names = [], blobs = [] }: Partial<Record<"keys" | "names" | "blobs", string[]>>,
    limitMs?: number,
  ): Promise<Found> {
    const { holders } = this;
    const nodes = [...holders, this.#parts.peers.self];
    const answers = await this.ask(nodes, { only: { keys, names }, blobs }, limitMs);
    const silent = holders.filter((id) => !answers.has(id));
    const found = answers.values().flatMap((each) => each.blobs);
    return {
      held: heldOf(answers.entries().map(([node, { manifests }]) => [node, manifests])),
      isDoubtful: silent.length >= Math.min(2, holders.length),
      blobs: [...new Map(found.map((blob) => [blob.hash, blob])).values()],
    };
  }

  /** Has the likely holders fetch what an upload has brought so far. Never throws. */
  forward(upload: string, hash: string): void {
    const others = this.holders.slice(0, COPIES).filter((id) => id !== this.#parts.peers.self);
    this.#forwarding.offer(upload, hash, others);
  }

  /** Makes a node hold the artifact, and yields how far it is. Throws OrchError. */
  take(
    node: NodeId,
    manifest: Manifest,
    sources: readonly NodeId[],
    signal: AbortSignal,
  ): AsyncIterable<Amount> {
    if (node !== this.#parts.peers.self)
      return this.#readTake(node, { kind: "take", manifest, sources }, signal);
    const meter = this.#transfers.meter(manifest.blobs);
    const fetch = (): Promise<void> =>
      this.#transfers.fetch(manifest.blobs, this.#inOrder(sources), signal);
    return whileWaiting(this.hold(manifest, fetch), meter, REPORT_MS);
  }

  /** Makes room for the artifact, lets `fill` put its blobs into the store, and keeps it. */
  hold(manifest: Manifest, fill: () => Promise<void>): Promise<void> {
    const { blobs, key } = manifest;
    const work = (): Promise<void> => fill().then(() => this.store.keep(manifest));
    return this.store.using(hashesOf(blobs), () =>
      this.room.holding(blobs, this.#claims(key), work),
    );
  }

  /** Fetches blobs, which this node keeps only while `use` runs. `use` reads them from `store`. */
  borrow<T>(
    blobs: readonly BlobView[],
    sources: readonly NodeId[],
    signal: AbortSignal,
    onBytes: (amount: Amount) => void,
    use: () => Promise<T>,
  ): Promise<T> {
    return this.store.using(hashesOf(blobs), async () => {
      const meter = this.#transfers.meter(blobs);
      if (meter().totalBytes > 0) await this.room.require(meter().totalBytes);
      const fetched = this.#transfers.fetch(blobs, this.#inOrder(sources), signal);
      for await (const amount of whileWaiting(fetched, meter, REPORT_MS)) onBytes(amount);
      return use();
    });
  }

  /**
   * Fetches a folder or a package, and calls `use` with its bytes. Reading them throws at the end
   * if they are damaged. Throws OrchError `not-found` if no holder that answers has the artifact.
   */
  async withFile<T>(
    key: string,
    signal: AbortSignal,
    onBytes: (amount: Amount) => void,
    use: (content: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T> {
    const [held] = (await this.find({ keys: [key] })).held;
    if (held === undefined) {
      const message = `No node that answers has the file ${key.slice(0, 19)}`;
      throw new OrchError(fault("not-found", message, "Send it again.", { key }));
    }
    const { manifest, nodes } = held;
    return this.borrow(manifest.blobs, nodes, signal, onBytes, () => use(this.store.content(key)));
  }

  async #holdings({ only, blobs }: HoldingsQuestion, from: NodeId): Promise<Holdings> {
    if (from !== this.#parts.peers.self && this.allowance.isConfined(from)) {
      const manifests = await this.allowance.manifests(from, only?.keys ?? []);
      return { manifests, blobs: [], mayHold: false };
    }
    return {
      manifests: this.store.manifests(
        ({ key, name }) =>
          only === null || only.keys.includes(key) || only.names.some((n) => isSameName(n, name)),
      ),
      blobs: blobs.flatMap((hash) => this.store.blob(hash) ?? []),
      mayHold: this.room.mayHold,
    };
  }

  /** The sources share the work by chance. The manager comes last, because it has other work. */
  #inOrder(sources: readonly NodeId[]): readonly NodeId[] {
    const { peers, local } = this.#parts;
    const ranks = new Map(sources.map((id) => [id, id === local.node.manager ? 1 : Math.random()]));
    ranks.delete(peers.self);
    return [...ranks].toSorted(([, a], [, b]) => a - b).map(([id]) => id);
  }

  /** What may be deleted for the artifact with this key. Only a log holder can tell. */
  #claims(key: string | null): Claims {
    const { node } = this.#parts.local;
    if (!node.holdsLog || node.manager === null)
      return { isPulled: false, spare: () => [], isNeeded: () => true };
    // The jobs are read when they are asked for, because one may be submitted in the meantime.
    const wants = (): Wants => wantsOf(node.replica.state);
    const isPulled = key !== null && wants().get(key)?.isPulled === true;
    // Without a budget, a node has a pulled image only because the holders are about to fetch it.
    const keepsPulled = !this.room.mayHold || isPulled;
    const { store } = this;
    return {
      isPulled,
      spare: (isUrgent) =>
        spareOf(store.manifests(), wants(), keepsPulled || !isUrgent, (each) =>
          store.ageMsOf(each),
        ),
      isNeeded: (manifest) => wants().get(manifest.key)?.isNeeded === true,
    };
  }
}

function hashesOf(blobs: readonly BlobView[]): readonly string[] {
  return blobs.map(({ hash }) => hash);
}
