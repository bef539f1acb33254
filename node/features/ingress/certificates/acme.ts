import { Agent } from "node:https";
import { createSecureContext, rootCertificates } from "node:tls";
import axios from "acme-client/src/axios.js";
import Transport from "acme-client/src/http.js";
import { z } from "zod";
import { fault, messageOf, OrchError } from "../../../../lib/errors.ts";
import type { IngressSettings } from "../../../../state/ingress/routes.ts";
import {
  type Answer,
  badAnswer,
  clockTrouble,
  noAnswer,
  ROOT_HINT,
  Trouble,
  troubleOf,
} from "./trouble.ts";

/*
 * Single requests to an ACME authority (RFC 8555). The library signs them and handles nonces. Its
 * higher functions are not used, because their errors lose the type and the Retry-After.
 */

const REQUEST_MS = 15_000;
const IDLE_MS = 2_000;
const MAX_ANSWER_BYTES = 256 * 1024;

export type AcmeSettings = Extract<IngressSettings["authority"], { kind: "acme" }>;

const address = z.url({ protocol: /^https$/ }).max(2_000);
const directorySchema = z.object({
  newNonce: address,
  newAccount: address,
  newOrder: address,
  renewalInfo: address.optional(),
});

// The library's retries would sleep through any Retry-After, and hide why a connection failed.
axios.interceptors.request.clear();
axios.interceptors.response.clear();

/** An account at an authority. All functions throw Trouble. */
export class Acme {
  readonly directory: z.infer<typeof directorySchema>;
  readonly #transport: Transport;
  #account: string | null = null;

  private constructor(transport: Transport, directory: Acme["directory"]) {
    this.#transport = transport;
    this.directory = directory;
  }

  /** Finds the account of this key, or creates it. So an account's address needs no record. */
  static async open(settings: AcmeSettings, key: string, signal: AbortSignal): Promise<Acme> {
    const transport = transportOf(settings, key, signal);
    const answer = await transport.request(settings.url, "get");
    const directory = read(directorySchema, answer);
    const wrongClock = clockTrouble(answer, Date.now());
    if (wrongClock !== null) throw wrongClock;
    transport.directoryCache = directory;
    transport.directoryMaxAge = Infinity;
    const acme = new Acme(transport, directory);
    const contact = settings.email === null ? [] : [`mailto:${settings.email}`];
    const account = await acme.post(directory.newAccount, { termsOfServiceAgreed: true, contact });
    acme.#account = locationOf(account);
    const stored = read(z.object({ contact: z.array(z.string()).nullish() }), account).contact;
    // Certificates do not depend on the contact, so a refusal of the change does not matter.
    if (account.status === 200 && (stored ?? []).join() !== contact.join())
      await acme.post(acme.#account, { contact }).catch(() => null);
    return acme;
  }

  /** Without a payload, this reads the resource. */
  async post(url: string, payload: object | null = null): Promise<Answer> {
    return accepted(await this.#transport.signedRequest(url, payload, { kid: this.#account }));
  }

  get(url: string): Promise<Answer> {
    return this.#transport.request(url, "get");
  }
}

/** Reads the directory, which needs no account. Throws OrchError `invalid`. */
export async function requireDirectory(settings: AcmeSettings, limitMs: number): Promise<void> {
  const transport = transportOf(settings, "", new AbortController().signal, limitMs);
  try {
    read(directorySchema, await transport.request(settings.url, "get"));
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

/** Gives each request of the library a time limit and the authority's root. */
function transportOf(
  { url, root }: AcmeSettings,
  key: string,
  stop: AbortSignal,
  limitMs = REQUEST_MS,
): Transport {
  const transport = new Transport(url, key);
  const send = transport.request.bind(transport);
  // Reading all roots again for each connection would take longer than the request.
  const secureContext = createSecureContext(
    root === null ? {} : { ca: [...rootCertificates, root] },
  );
  const httpsAgent = new Agent({ secureContext, keepAlive: true, timeout: IDLE_MS });
  const limits = { httpsAgent, maxRedirects: 0, maxContentLength: MAX_ANSWER_BYTES };
  transport.request = async (to, method, options) => {
    const timeout = AbortSignal.timeout(limitMs);
    const signal = AbortSignal.any([stop, timeout]);
    const answer = await send(to, method, { ...options, ...limits, signal }).catch((error) => {
      const why = timeout.aborted
        ? `no answer in ${Math.ceil(limitMs / 1000)} s`
        : messageOf(error);
      throw noAnswer(url, why);
    });
    // The library must see a refused POST, because it repeats one whose nonce was stale.
    return method === "post" ? answer : accepted(answer);
  };
  return transport;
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
