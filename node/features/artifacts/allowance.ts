import type { Manifest } from "../../../contract/artifacts.ts";
import { pollUntil } from "../../../io/waits.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { NodeId } from "../../../state/ids.ts";
import { imageKeyOf } from "../../../state/services/image.ts";
import { suppliesOn } from "../../../state/supplies.ts";
import type { Node } from "../../core/node.ts";
import type { ArtifactStore } from "./store.ts";

/** A worker may hear of its task a moment before this log holder does. */
const LAG_MS = 2_000;
const LOOK_MS = 100;

/** Confines a worker to the artifacts of its own tasks, and to the packages of orch. */
export class Allowance {
  readonly #local: { readonly node: Pick<Node, "holdsLog" | "memberList" | "replica"> };
  readonly #store: Pick<ArtifactStore, "manifests">;

  constructor(
    local: { readonly node: Pick<Node, "holdsLog" | "memberList" | "replica"> },
    store: Pick<ArtifactStore, "manifests">,
  ) {
    this.#local = local;
    this.#store = store;
  }

  isConfined(node: NodeId): boolean {
    return !this.#local.node.memberList.isIn("full", node);
  }

  /** The manifests in this node's store that `node` may see, if it asks for these keys. */
  async manifests(node: NodeId, keys: readonly string[]): Promise<readonly Manifest[]> {
    const asked = (): readonly Manifest[] => this.#store.manifests(({ key }) => keys.includes(key));
    const isSettled = (): boolean => asked().every(this.#filterFor(node));
    await pollUntil(isSettled, LAG_MS, LOOK_MS);
    return asked().filter(this.#filterFor(node));
  }

  /** Throws OrchError `forbidden` unless `node` may have the artifact. */
  requireKey(node: NodeId, key: string): void {
    if (this.isConfined(node) && !this.#keysOf(node).has(key)) throw notOwn(node, key);
  }

  /** Throws OrchError `forbidden` unless `node` may have an artifact with this blob. */
  requireBlob(node: NodeId, hash: string): void {
    if (!this.isConfined(node)) return;
    const users = this.#store.manifests(({ blobs }) => blobs.some((blob) => blob.hash === hash));
    if (!users.some(this.#filterFor(node))) throw notOwn(node, hash);
  }

  #filterFor(node: NodeId): (manifest: Manifest) => boolean {
    const keys = this.#keysOf(node);
    return ({ kind, key }) => kind === "package" || keys.has(key);
  }

  #keysOf(node: NodeId): ReadonlySet<string> {
    const { holdsLog, replica } = this.#local.node;
    return new Set(
      (holdsLog ? suppliesOn(replica.state, node) : []).flatMap((service) => {
        const folders = [...(service.folders ?? []), ...(service.seeds ?? [])];
        return folders.map(({ content }) => content).concat(imageKeyOf(service) ?? []);
      }),
    );
  }
}

function notOwn(node: NodeId, hash: string): OrchError {
  const message = `Node ${node} is a worker, and has no task that needs ${hash.slice(0, 19)}`;
  return new OrchError(fault("forbidden", message, ""));
}
