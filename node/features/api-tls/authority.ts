import { createPublicKey, X509Certificate } from "node:crypto";
import { z } from "zod";
import type { ApiCaView } from "../../../contract/access/api-ca.ts";
import { API_NAME } from "../../../contract/access/api-tunnel.ts";
import { OrchError } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import { API_CA_SECRET } from "../../../state/names.ts";
import { askManager, noManager } from "../../ask-manager.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Asker } from "../../network/peers/request.ts";
import { type KeyPair, keyPairSchema } from "../ingress/certificates/kinds.ts";
import type { Vault } from "../secrets/vault.ts";

/** A node that is removed or demoted can pose as the API for so long. */
export const CERTIFICATE_MS = 24 * 3_600_000;
export const MAX_NAMES = 32;
const ASK_MS = 10_000;

const applicationSchema = z.object({
  /** In PEM. */
  publicKey: z.string().max(1_000),
  names: z.array(z.string().max(253)).max(MAX_NAMES),
});
type Application = z.infer<typeof applicationSchema>;

/** Asks a log holder for the CA's certificate, and for one that it has signed. */
export const API_CA = {
  schema: z.object({
    kind: z.literal("api-ca"),
    /** Whether to create the CA if there is none. Only the manager does this. */
    creates: z.boolean(),
    application: applicationSchema.nullable(),
  }),
  /** Certificates in PEM. Both are null if there is no CA. */
  answer: z.object({ root: z.string().nullable(), leaf: z.string().nullable() }),
} as const;
type Asked = z.infer<typeof API_CA.schema>;
type Answer = z.infer<typeof API_CA.answer>;

/** The content of the secret of a new CA. */
export async function newApiCa(): Promise<Uint8Array> {
  const { newRoot } = await import("../ingress/certificates/signing.ts");
  return Buffer.from(JSON.stringify(await newRoot(Date.now(), "API authority")));
}

/** The CA of the cluster's API. Its key stays with the log holders. All methods throw OrchError. */
export class ApiAuthority {
  readonly #local: Pick<LocalNode, "node" | "request">;
  readonly #vault: Pick<Vault, "open" | "seal">;
  readonly #ask: Asker<Asked, Answer>;

  constructor(
    peers: Peers,
    local: Pick<LocalNode, "node" | "request">,
    vault: Pick<Vault, "open" | "seal">,
  ) {
    this.#local = local;
    this.#vault = vault;
    this.#ask = peers.question(API_CA, (asked) => this.#answer(asked));
  }

  /** The CA's certificate. Creates the CA if there is none. */
  async root(leftMs: number = ASK_MS): Promise<ApiCaView> {
    const signal = AbortSignal.timeout(leftMs);
    const asked = { kind: "api-ca", creates: true, application: null } as const;
    const { root } = await askManager(this.#local, (to) => this.#ask.one(to, asked, signal), {
      signal,
    });
    if (root === null) throw noManager();
    const { fingerprint256 } = new X509Certificate(root);
    return { pem: root, fingerprint: fingerprint256.replaceAll(":", "").toLowerCase() };
  }

  /** What a token carries of `root`. */
  async fingerprint(leftMs?: number): Promise<string> {
    return (await this.root(leftMs)).fingerprint;
  }

  /**
   * The present CA's certificate, and a new one for the application. A log holder needs no other
   * node for this.
   */
  async certificates(application: Application | null): Promise<Answer> {
    const asked = { kind: "api-ca", creates: false, application } as const;
    const { holdsLog, manager, memberList } = this.#local.node;
    if (holdsLog && this.#stored() !== null) return this.#answer(asked);
    if (manager === null) throw noManager();
    const name = memberList.find(manager)?.name || manager;
    return this.#ask.one({ id: manager, name }, asked, AbortSignal.timeout(ASK_MS));
  }

  async #answer({ creates, application }: Asked): Promise<Answer> {
    const { node } = this.#local;
    // A former manager may not have heard of a new CA yet.
    if (!node.holdsLog || (creates && !node.replica.isManager)) throw noManager();
    if (creates && this.#stored() === null) await this.#create();
    const root = this.#stored();
    if (root === null || application === null) return { root: root?.chain ?? null, leaf: null };
    const { certify } = await import("../ingress/certificates/signing.ts");
    const publicKey = createPublicKey(application.publicKey);
    const names = [API_NAME, ...application.names] as const;
    // The cluster's date never goes back, so it may stay far ahead of that of the clients.
    const leaf = await certify(root, { publicKey, names }, Date.now(), CERTIFICATE_MS);
    return { root: root.chain, leaf };
  }

  #stored(): KeyPair | null {
    const secret = this.#local.node.replica.state.secrets.get(API_CA_SECRET);
    if (secret === undefined) return null;
    const text = Buffer.from(this.#vault.open(secret.name, secret.data)).toString();
    return keyPairSchema.parse(parseJson(text));
  }

  async #create(): Promise<void> {
    const data = await this.#vault.seal(API_CA_SECRET, await newApiCa());
    const command = { kind: "secret-put", name: API_CA_SECRET, data, ifVersion: 0 } as const;
    const write = { kind: "write", key: crypto.randomUUID(), command } as const;
    const response = await this.#local.request(write, ASK_MS);
    // Another request may have been faster.
    if (response.kind === "refused" && this.#stored() === null) throw new OrchError(response.fault);
  }
}
