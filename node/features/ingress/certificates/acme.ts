import { createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { FlattenedSign } from "jose/jws/flattened/sign";
import { z } from "zod";
import { fault, OrchError } from "../../../../lib/errors.ts";
import type { IngressSettings } from "../../../../state/ingress/routes.ts";
import { Transport } from "./transport.ts";
import { type Answer, badAnswer, clockTrouble, ROOT_HINT, Trouble, troubleOf } from "./trouble.ts";

/* Single requests to an ACME authority (RFC 8555). */

/** How often a request is sent while the authority refuses its nonce. */
const MAX_TRIES = 6;

export type AcmeSettings = Extract<IngressSettings["authority"], { kind: "acme" }>;

const address = z.url({ protocol: /^https$/ }).max(2_000);
const directorySchema = z.object({
  newNonce: address,
  newAccount: address,
  newOrder: address,
  renewalInfo: address.optional(),
});

/** An account at an authority. All functions throw Trouble. */
export class Acme {
  readonly directory: z.infer<typeof directorySchema>;
  readonly #transport: Transport;
  readonly #key: KeyObject;
  #account: string | null = null;

  private constructor(transport: Transport, directory: Acme["directory"], key: string) {
    this.#transport = transport;
    this.directory = directory;
    this.#key = createPrivateKey(key);
  }

  /**
   * Finds the account of this key, or creates it. So an account's address needs no record.
   * `hasNewEmail` says that a user has just changed the email address.
   */
  static async open(
    settings: AcmeSettings,
    { key, hasNewEmail }: { readonly key: string; readonly hasNewEmail: boolean },
    signal: AbortSignal,
  ): Promise<Acme> {
    const transport = new Transport(settings.root, signal);
    const answer = accepted(await transport.send("GET", settings.url));
    const directory = read(directorySchema, answer);
    const wrongClock = clockTrouble(answer, Date.now());
    if (wrongClock !== null) throw wrongClock;
    const acme = new Acme(transport, directory, key);
    const contact = settings.email === null ? [] : [`mailto:${settings.email}`];
    const account = await acme.post(directory.newAccount, { termsOfServiceAgreed: true, contact });
    acme.#account = locationOf(account);
    const shown = read(z.object({ contact: z.array(z.string()).nullish() }), account).contact;
    const stored = (shown ?? []).join();
    // Let's Encrypt keeps no contacts, so an account without one does not show a change.
    const hasChanged = stored !== contact.join() && (stored !== "" || hasNewEmail);
    // Certificates do not depend on the contact, so a refusal of the change does not matter.
    if (account.status === 200 && hasChanged)
      await acme.post(acme.#account, { contact }).catch(() => null);
    return acme;
  }

  /** Without a payload, this reads the resource. */
  async post(url: string, payload: object | null = null): Promise<Answer> {
    const bytes = Buffer.from(payload === null ? "" : JSON.stringify(payload));
    const signer =
      this.#account === null
        ? { jwk: createPublicKey(this.#key).export({ format: "jwk" }) }
        : { kid: this.#account };
    let nonce: string | null = null;
    for (let tries = 1; ; tries += 1) {
      nonce ??= await this.#newNonce();
      const signed = await new FlattenedSign(bytes)
        .setProtectedHeader({ alg: "ES256", url, nonce, ...signer })
        .sign(this.#key);
      const answer = await this.#transport.send("POST", url, signed);
      const isStale = answer.status === 400 && troubleOf(answer, 0).type === "badNonce";
      if (!isStale || tries === MAX_TRIES) return accepted(answer);
      nonce = nonceOf(answer);
    }
  }

  async get(url: string): Promise<Answer> {
    return accepted(await this.#transport.send("GET", url));
  }

  async #newNonce(): Promise<string> {
    const nonce = nonceOf(accepted(await this.#transport.send("HEAD", this.directory.newNonce)));
    if (nonce === null) throw badAnswer();
    return nonce;
  }
}

function nonceOf({ headers }: Answer): string | null {
  const nonce = headers["replay-nonce"];
  return typeof nonce === "string" ? nonce : null;
}

/** Reads the directory, which needs no account. Throws OrchError `invalid`. */
export async function requireDirectory(settings: AcmeSettings, limitMs: number): Promise<void> {
  const transport = new Transport(settings.root, new AbortController().signal, limitMs);
  try {
    read(directorySchema, accepted(await transport.send("GET", settings.url)));
  } catch (error) {
    if (!(error instanceof Trouble)) throw error;
    const message = `The ACME directory ${settings.url} cannot be used, so nothing was changed. ${error.message}`;
    const hint =
      error.problem.hint === ROOT_HINT
        ? ROOT_HINT
        : "Check that this node can connect to it, and that `--acme-url` names the directory. It often ends in /directory.";
    throw new OrchError(fault("invalid", message, hint));
  }
}

function accepted(answer: Answer): Answer {
  if (answer.status >= 300) throw troubleOf(answer, Date.now());
  return answer;
}

export function read<Value>(schema: z.ZodType<Value>, { data }: Answer): Value {
  const result = schema.safeParse(data);
  if (!result.success) throw badAnswer();
  return result.data;
}

export function locationOf(answer: Answer): string {
  return read(address, { ...answer, data: answer.headers["location"] });
}
