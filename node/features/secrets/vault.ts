import { buffer } from "node:stream/consumers";
import { z } from "zod";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { configKey } from "../../../state/configs/config.ts";
import { dataOf, keyOfFile } from "../../../state/apply/configs/pins.ts";
import type { NodeId } from "../../../state/ids.ts";
import { fileSchema } from "../../../state/schemas/services/service.ts";
import type { ServiceFile } from "../../../state/spec.ts";
import { isCurrent, type Supplies, suppliesOn } from "../../../state/supplies.ts";
import { isTerminal } from "../../../state/tasks/task.ts";
import type { Response } from "../../core/request.ts";
import type { Node } from "../../core/node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Read } from "../../network/peers/request.ts";
import { open, seal } from "../../../runtime/local/sealing.ts";
import type { SealingKey } from "./sealing-key.ts";
import { type Login, parseImage, registryHost } from "../../../state/services/image.ts";
import { isJobSecretName, LOGIN_PREFIX } from "../../../state/names.ts";
import { loginSchema } from "../../../state/schemas/services/image.ts";
import { ownerOf } from "../../../state/services/owner.ts";
import { keyIdOf } from "../../../state/keys.ts";
import { type ExchangeParts, KeyExchange, noKey } from "./key-exchange.ts";
import { RecentSeals } from "./recent-seals.ts";
import { since } from "../../../state/schemas/levels.ts";

/** How long another node may take to answer. */
const ASK_MS = 5_000;

/** The requests between the vaults of two nodes. The answer is always plain bytes. */
export const VaultRequest = z.discriminatedUnion("kind", [
  /** A log holder asks for the sealing key. */
  z.object({ kind: z.literal("sealing-key") }),
  /** A node without the log needs a user's secret to be sealed. `content` is base64url. */
  z.object({ kind: z.literal("seal"), name: z.string(), content: z.string() }),
  /** A node without the log serves a request about a job's variables or its repository. */
  since(
    5,
    z.object({
      kind: z.literal("unseal"),
      name: z.string().refine(isJobSecretName),
      data: z.string(),
    }),
  ),
  /** A node needs a config or secret of one of its tasks. */
  z.object({ kind: z.literal("content"), job: z.string(), file: fileSchema }),
  /** A node needs a login. `host` may have a repository's path. An empty answer means none. */
  z.object({ kind: z.literal("login"), host: z.string() }),
]);
export type VaultRequest = z.infer<typeof VaultRequest>;

/** `Vault.answer` has further rules for each kind. */
const VAULT = { schema: VaultRequest } as const;

interface VaultSurroundings {
  readonly node: ExchangeParts["node"] &
    Pick<Node, "authority" | "holdsLog" | "manager" | "memberList" | "replica">;
  readonly self: NodeId;
  readonly read: Read<VaultRequest, Uint8Array>;
}

/**
 * Keeps secrets out of the core. It seals them before the core sees them, and opens them only for
 * nodes with a task that uses them. A node without the log asks log holders to do both.
 */
export class Vault {
  readonly #key: SealingKey;
  readonly #log: (line: string) => void;
  #around: VaultSurroundings | null = null;
  #exchange: KeyExchange | null = null;
  readonly #seals = new RecentSeals((name, content) => this.#seal(name, content));

  constructor(key: SealingKey, log: (line: string) => void) {
    this.#key = key;
    this.#log = log;
  }

  /** Must be called before the node hears from others. */
  begin(peers: Peers, node: VaultSurroundings["node"]): void {
    const read = peers.bytes(VAULT, (request, { from }) => [this.answer(from, request)]);
    this.#around = { node, self: peers.self, read };
    const ask = (to: NodeId): Promise<Uint8Array> => this.#askOne(to, { kind: "sealing-key" });
    this.#exchange = new KeyExchange({ key: this.#key, node, ask, log: this.#log });
  }

  /** Available after `begin`. */
  get exchange(): KeyExchange {
    if (this.#exchange === null) throw noHolder();
    return this.#exchange;
  }

  /** See `KeyExchange.admit`. */
  admit(...call: Parameters<KeyExchange["admit"]>): void {
    this.#exchange?.admit(...call);
  }

  /** See `RecentSeals.send`. */
  send(...call: Parameters<RecentSeals["send"]>): Promise<Response> {
    return this.#seals.send(...call);
  }

  /**
   * Seals the content of a secret. `name` is its `configKey`. Throws OrchError `key-missing`, or
   * `unreachable` if this node does not hold the log and no log holder answers.
   */
  seal(name: string, content: Uint8Array): Promise<string> {
    return this.#seals.seal(name, content);
  }

  /** The key for new values, as far as this node's copy of the state knows. */
  get #presentKey(): Uint8Array | null {
    return this.#key.find(this.#node.replica.state.keys.sealing.id)?.bytes ?? null;
  }

  async #seal(name: string, content: Uint8Array): Promise<string> {
    const key = this.#node.holdsLog ? this.#presentKey : null;
    if (key !== null) return seal(key, name, content);
    const text = Buffer.from(content).toString("base64url");
    const sealed = await this.#ask({ kind: "seal", name, content: text });
    return Buffer.from(sealed).toString("utf8");
  }

  /**
   * Returns the content of a config or secret of one of this node's tasks. Throws OrchError if no
   * log holder gives it now.
   */
  async content(job: string, file: ServiceFile): Promise<Uint8Array> {
    const { node } = this.#surroundings;
    try {
      // This node's copy of the state may be older than the assignment that came from the manager.
      const own = node.holdsLog ? this.#read(job, file) : null;
      return own ?? (await this.#ask({ kind: "content", job, file }));
    } catch (error) {
      const { message, hint } = faultOf(error);
      const what = `The ${file.kind} "${file.name}" (version ${file.version}) is not on this node yet`;
      throw new OrchError(fault("engine-unavailable", `${what}: ${message}`, hint), error);
    }
  }

  /**
   * Returns the cluster's login to a registry, or null if it has none. Throws OrchError if no log
   * holder answers, or if this node has neither the log nor a task with an image of the registry.
   * `host` may have the path of a repository.
   */
  async login(host: string): Promise<Login | null> {
    const { node, self } = this.#surroundings;
    const { manager } = node;
    const request = { kind: "login", host } as const;
    let bytes: Uint8Array;
    if (!node.holdsLog) bytes = await this.#ask(request);
    else if (manager === null || manager === self) bytes = this.#readLogin(host);
    // A login that was just stored may still be missing from this node's copy of the state.
    else bytes = await this.#askOne(manager, request).catch(() => this.#readLogin(host));
    return bytes.length === 0 ? null : loginSchema.parse(JSON.parse(Buffer.from(bytes).toString()));
  }

  /** An operator's login to the whole registry comes first, because a pipeline's token expires. */
  #readLogin(source: string): Uint8Array {
    const { secrets } = this.#node.replica.state;
    const secret =
      secrets.get(LOGIN_PREFIX + registryHost(source)) ?? secrets.get(LOGIN_PREFIX + source);
    return secret === undefined ? new Uint8Array() : this.open(secret.name, secret.data);
  }

  /** Log holders may have every login, because they have the sealing key anyway. */
  #mayHaveLogin(node: NodeId, host: string): boolean {
    const { memberList, replica } = this.#node;
    if (!memberList.isIn("full", node))
      return suppliesOn(replica.state, node).some((service) =>
        // An image that was built or sent has no digest, and is never pulled.
        pullsFrom(service.imagePin?.digest === null ? { ...service, image: null } : service, host),
      );
    return (
      memberList.others("holders").includes(node) ||
      replica.state
        .tasksOfNode(node)
        .some(({ state, spec }) => !isTerminal(state) && pullsFrom(spec, host))
    );
  }

  /** Opens a secret of the state. `name` is its `configKey`. Only a log holder can do this. */
  open(name: string, data: string): Uint8Array {
    // With a wrong key, the error names the secret.
    const key = this.#key.find(keyIdOf(data)) ?? this.#key.all[0];
    if (key === undefined) throw noKey();
    return open(key.bytes, name, data);
  }

  /** Like `open`, on any full member, but only for the secrets that orch keeps for a job. */
  async unseal(name: string, data: string): Promise<Uint8Array> {
    return this.#node.holdsLog ? this.open(name, data) : this.#ask({ kind: "unseal", name, data });
  }

  /** Answers the vault of another node. Throws OrchError. */
  answer(from: NodeId, request: VaultRequest): Uint8Array {
    const { node } = this.#surroundings;
    if (!node.holdsLog) throw new OrchError(fault("unreachable", "This node holds no log", ""));
    switch (request.kind) {
      case "sealing-key":
        if (!node.authority.admits(from, "log-holders")) {
          const message = `Node ${from} may not have the sealing key, because it holds no log`;
          throw new OrchError(fault("forbidden", message, ""));
        }
        return this.exchange.answer();
      case "seal": {
        const key = this.#presentKey;
        if (key === null) throw noKey();
        const content = Buffer.from(request.content, "base64url");
        return Buffer.from(seal(key, request.name, content));
      }
      case "unseal":
        return this.open(request.name, request.data);
      case "login": {
        const login = this.#readLogin(request.host);
        if (login.length === 0 || this.#mayHaveLogin(from, request.host)) return login;
        const message = `Node ${from} has no task with an image of ${request.host}`;
        throw new OrchError(fault("forbidden", message, ""));
      }
      case "content": {
        const content = this.#uses(from, request) ? this.#read(request.job, request.file) : null;
        if (content !== null) return content;
        const message = `Node ${from} has no task with this ${request.file.kind}, as far as node ${this.#surroundings.self} knows`;
        throw new OrchError(fault("not-found", message, ""));
      }
    }
  }

  /** Whether the node has a task with exactly this version. */
  #uses(node: NodeId, { job, file }: Extract<VaultRequest, { kind: "content" }>): boolean {
    const key = keyOfFile(job, file);
    const isFull = this.#node.memberList.isIn("full", node);
    return this.#node.replica.state
      .tasksOfNode(node)
      .some(
        (task) =>
          (isFull ? !isTerminal(task.state) || task.state === "lost" : isCurrent(task)) &&
          task.spec.files.some(
            (each) =>
              each.kind === file.kind &&
              each.version === file.version &&
              keyOfFile(ownerOf(task.job, task.spec), each) === key,
          ),
      );
  }

  /** Returns null if this node's copy of the state does not have the version. */
  #read(job: string, file: ServiceFile): Uint8Array | null {
    const { state } = this.#node.replica;
    const key = configKey(file.external ? null : job, file.name);
    const config = (file.kind === "config" ? state.configs : state.secrets).get(key);
    const data = config === undefined ? null : dataOf(config, file.version);
    if (data === null) return null;
    return file.kind === "config" ? Buffer.from(data, "base64url") : this.open(key, data);
  }

  /** Asks the manager first, because it knows all assignments, and then the other log holders. */
  async #ask(request: VaultRequest): Promise<Uint8Array> {
    const { node, self } = this.#surroundings;
    const { manager } = node;
    const holders = [manager, ...node.memberList.others("holders")];
    let last: unknown = noHolder();
    for (const holder of new Set(holders)) {
      if (holder === null || holder === self) continue;
      try {
        return await this.#askOne(holder, request);
      } catch (error) {
        last = error;
      }
    }
    throw last;
  }

  async #askOne(to: NodeId, request: VaultRequest): Promise<Uint8Array> {
    return buffer(this.#surroundings.read(to, request, AbortSignal.timeout(ASK_MS)));
  }

  get #surroundings(): VaultSurroundings {
    if (this.#around === null) throw noHolder();
    return this.#around;
  }

  get #node(): VaultSurroundings["node"] {
    return this.#surroundings.node;
  }
}

function noHolder(): OrchError {
  const hint = "Check with `orch cluster status` whether the voters can be reached.";
  return new OrchError(fault("unreachable", "No node that holds the log answers", hint));
}

function pullsFrom({ image, pull, volumes }: Supplies, host: string): boolean {
  const own = image === null || pull?.kind === "never" ? [] : [image];
  const mounted = volumes.flatMap((volume) => (volume.kind === "image" ? volume.source : []));
  return [...own, ...mounted]
    .map(parseImage)
    .some((name) => name.host === host || name.repository === host);
}
