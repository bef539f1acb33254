import { createPublicKey, randomBytes } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer, type Server } from "node:https";
import { flattenedVerify } from "jose/jws/flattened/verify";
import { z } from "zod";
import { pause } from "../../../../io/waits.ts";
import { newLeaf, newRoot } from "./signing.ts";
import { bodyOf } from "./transport.ts";

/*
 * lego has no command that only writes a DNS record. So it talks to this server on loopback, which
 * shows it one challenge of orch's real order. See decision 0112.
 */

/** lego waits 15 seconds for an answer. */
const HOLD_MS = 10_000;
/** lego asks for a hundred times this long, and then removes its record. */
const RETRY_AFTER_S = "3";

const signedSchema = z.object({
  protected: z.string(),
  payload: z.string(),
  signature: z.string(),
});

export interface Challenge {
  /** The domain, without the `*.` of a wildcard. */
  readonly name: string;
  readonly token: string;
  /** The key of the account, from which lego computes the record. */
  readonly key: string;
  /** When this aborts, lego removes the record and ends. */
  readonly release: AbortSignal;
  /** Called when lego has seen its record in DNS. */
  readonly onVisible: () => void;
}

type Reply = readonly [status: number, body: object];

const REFUSAL: Reply = [
  403,
  { type: "urn:ietf:params:acme:error:unauthorized", detail: "This is not orch's ACME account" },
];

export class LegoServer {
  /** The root that lego must trust, in PEM. */
  readonly root: string;
  /** Until this is set, every order is refused. */
  challenge: Challenge | null = null;
  /** Called for each order. lego has then read its key, and accepted the provider's settings. */
  onOrder: () => void = () => {};
  readonly #server: Server;
  #origin = "";
  #isVisible = false;

  private constructor(root: string, key: string, cert: string) {
    this.root = root;
    this.#server = createServer({ key, cert }, (asked, answer) => void this.#serve(asked, answer));
  }

  static async start(): Promise<LegoServer> {
    const root = await newRoot(Date.now());
    const { key, chain } = await newLeaf(root, "127.0.0.1", Date.now());
    const made = new LegoServer(root.chain, key, chain);
    await once(made.#server.listen(0, "127.0.0.1"), "listening");
    const { port } = z.object({ port: z.int() }).parse(made.#server.address());
    made.#origin = `https://127.0.0.1:${port}`;
    return made;
  }

  get directory(): string {
    return `${this.#origin}/directory`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  async #serve(asked: IncomingMessage, answer: ServerResponse): Promise<void> {
    const [status, body] = await this.#reply(asked).catch(() => REFUSAL);
    answer.writeHead(status, {
      "content-type": "application/json",
      "replay-nonce": randomBytes(16).toString("base64url"),
      "retry-after": RETRY_AFTER_S,
      link: `<${this.#origin}/authorization>; rel="up"`,
      location: this.#origin + asked.url,
    });
    answer.end(JSON.stringify(body));
  }

  async #reply(asked: IncomingMessage): Promise<Reply> {
    const [at, body, { challenge }] = [this.#origin, await bodyOf(asked), this];
    if (asked.method !== "POST")
      return [
        200,
        { newNonce: `${at}/nonce`, newAccount: `${at}/account`, newOrder: `${at}/order` },
      ];
    if (asked.url === "/account") return [201, { status: "valid" }];
    // With another key the record would be wrong. This also keeps out other users of the machine.
    if (challenge !== null)
      await flattenedVerify(signedSchema.parse(body), createPublicKey(challenge.key));
    if (asked.url === "/order") this.onOrder();
    return challenge === null ? REFUSAL : this.#show(asked.url, challenge);
  }

  async #show(path: string | undefined, challenge: Challenge): Promise<Reply> {
    const [at, { name, token, release }] = [this.#origin, challenge];
    const identifier = { type: "dns", value: name };
    const shown = { type: "dns-01", url: `${at}/challenge`, token, status: "pending" };
    if (path === "/order") {
      const links = { authorizations: [`${at}/authorization`], finalize: `${at}/finalize` };
      return [201, { status: "pending", identifiers: [identifier], ...links }];
    }
    if (path === "/challenge") {
      this.#isVisible = true;
      challenge.onVisible();
      return [200, shown];
    }
    if (this.#isVisible) await pause(HOLD_MS, release);
    // After a success lego would ask for a certificate. After a failure it only cleans up.
    const status = this.#isVisible && release.aborted ? "invalid" : "pending";
    return [200, { status, identifier, challenges: [shown] }];
  }
}
