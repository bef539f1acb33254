import { createPublicKey } from "node:crypto";
import { Repeated } from "../../../io/repeated.ts";
import { within } from "../../../io/waits.ts";
import { type Fault, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { noManager } from "../../ask-manager.ts";
import type { Node } from "../../core/node.ts";
import type { KeyPair } from "../ingress/certificates/kinds.ts";
import { newKey } from "../ingress/certificates/pem.ts";
import { type ApiAuthority, CERTIFICATE_MS } from "./authority.ts";

/** A certificate lasts a day. It is renewed after an hour, so it outlasts 23 h of trouble. */
const RENEW_MS = 3_600_000;
const LOOK_MS = 600_000;
/** How long a connection waits for the news of another CA, if the node has a certificate. */
const CHECK_MS = 2_500;

interface CertificateParts {
  readonly authority: Pick<ApiAuthority, "certificates">;
  readonly local: { readonly node: Pick<Node, "isWorker"> };
  readonly dateMs: () => number;
  /** The host names and IP addresses of this node. */
  readonly names: () => readonly string[];
}

/** This node's certificate from the API's CA. It is got on first need, and kept in memory. */
export class NodeCertificate {
  readonly #parts: CertificateParts;
  readonly #renewal: Repeated;
  #held: (KeyPair & { readonly root: string; readonly sinceMs: number }) | null = null;
  #failure: Fault | null = null;

  constructor(parts: CertificateParts) {
    this.#parts = parts;
    this.#renewal = new Repeated(async () => {
      this.#failure = await this.#renew().then(() => null, faultOf);
      return LOOK_MS;
    });
  }

  /** The key, and the chain with the root. Throws OrchError if there is no valid certificate. */
  async current(): Promise<KeyPair> {
    const renewed = this.#renewal.now();
    await within(renewed, CHECK_MS);
    if (!this.#isYoungerThan(CERTIFICATE_MS)) await renewed;
    if (this.#held !== null && this.#isYoungerThan(CERTIFICATE_MS)) return this.#held;
    throw this.#failure === null ? noManager() : new OrchError(this.#failure);
  }

  stop(): void {
    this.#renewal.stop();
  }

  /** The signer's date may differ from this machine's, so the certificate's dates are not read. */
  #isYoungerThan(ageMs: number): boolean {
    return this.#held !== null && Math.abs(this.#parts.dateMs() - this.#held.sinceMs) < ageMs;
  }

  async #renew(): Promise<void> {
    const { authority, local, names } = this.#parts;
    if (local.node.isWorker) {
      this.#held = null;
      return;
    }
    const present = await authority.certificates(null);
    if (present.root === null) throw noTokens();
    if (present.root !== this.#held?.root) this.#held = null;
    if (this.#isYoungerThan(RENEW_MS)) return;
    const key = newKey();
    const publicKey = createPublicKey(key).export({ type: "spki", format: "pem" });
    const { root, leaf } = await authority.certificates({ publicKey, names: [...names()] });
    if (root === null || leaf === null) throw noTokens();
    this.#held = { key, chain: leaf + root, root, sinceMs: this.#parts.dateMs() };
  }
}

function noTokens(): OrchError {
  const hint = "Create one with `orch token create`.";
  return new OrchError(fault("unauthorized", "This cluster has no API tokens", hint));
}
