import { z } from "zod";
import { messageOf } from "../../../../lib/errors.ts";
import { type Acme, locationOf, read } from "./acme.ts";
import type { KeyPair, Order } from "./kinds.ts";
import { canonicalPair } from "./own.ts";
import { factsOf } from "./pem.ts";
import type { Life } from "./plan.ts";
import { renewalId, signingRequest } from "./signing.ts";
import {
  type Answer,
  type ChallengeType,
  errorSchema,
  failedValidation,
  retryAfterMs,
  Trouble,
} from "./trouble.ts";

/*
 * The steps of an ACME order. Each begins by asking the authority where the order stands, so any
 * manager can take the next one. All functions throw Trouble.
 */

const orderSchema = z.object({
  status: z.enum(["pending", "ready", "processing", "valid", "invalid"]),
  authorizations: z.array(z.string()).max(10),
  finalize: z.string(),
  certificate: z.string().optional(),
  error: errorSchema.nullish(),
});
const authorizationSchema = z.object({
  status: z.string(),
  challenges: z
    .array(
      z.object({
        type: z.string(),
        url: z.string(),
        token: z
          .string()
          .regex(/^[\w-]+$/)
          .catch(""),
        status: z.string(),
        error: errorSchema.nullish(),
      }),
    )
    .catch([]),
});
const date = z.string().transform(Date.parse).pipe(z.number());
const adviceSchema = z.object({ suggestedWindow: z.object({ start: date, end: date }) });

/** Places an order, and returns its address. `replaced` is a certificate of the same authority. */
export async function place(acme: Acme, domain: string, replaced: KeyPair | null): Promise<string> {
  const { newOrder, renewalInfo } = acme.directory;
  const order = { identifiers: [{ type: "dns", value: domain }] };
  const replaces = replaced === null || renewalInfo === undefined ? null : renewalId(replaced);
  try {
    return locationOf(await acme.post(newOrder, replaces ? { ...order, replaces } : order));
  } catch (error) {
    // An order whose answer was lost may have replaced it. Some authorities report that with 500.
    const isRefusal = error instanceof Trouble && error.kind !== "limited" && error.status > 0;
    if (replaces === null || !isRefusal) throw error;
    return locationOf(await acme.post(newOrder, order));
  }
}

export interface Pending {
  readonly url: string;
  readonly token: string;
  readonly authorization: string;
}

export type Progress =
  | { readonly kind: "issued"; readonly pair: KeyPair }
  /** The authority works. `waitMs` is 0 unless it has asked for a wait. */
  | { readonly kind: "open"; readonly waitMs: number }
  /** The challenge is pending. Let's Encrypt also says that while it validates. */
  | { readonly kind: "challenge"; readonly challenge: Pending; readonly waitMs: number }
  /** The authority no longer knows the order as this account's. */
  | { readonly kind: "lost" };

/** Finds out where an order stands, and finishes it if it is ready. */
export async function advance(
  acme: Acme,
  domain: string,
  order: Order,
  type: ChallengeType,
): Promise<Progress> {
  let answer = await acme.post(order.url).catch((error: unknown) => {
    if (error instanceof Trouble && error.kind === "refused" && error.status !== 404) return null;
    throw error;
  });
  if (answer === null) return { kind: "lost" };
  let state = read(orderSchema, answer);
  if (state.status === "ready") {
    answer = await finalize(acme, domain, order, state.finalize);
    state = read(orderSchema, answer);
  }
  if (state.status === "valid" && state.certificate !== undefined) {
    const chain = read(z.string(), await acme.post(state.certificate));
    return { kind: "issued", pair: usable({ key: order.key, chain }, domain) };
  }
  // An order for one name has one authorization.
  const [authorization] = ["pending", "invalid"].includes(state.status) ? state.authorizations : [];
  const challenge = authorization && (await challengeOf(acme, authorization, order, type));
  if (state.status === "invalid")
    throw failedValidation(state.error?.detail ?? "", order.doubt, type);
  const waitMs = retryAfterMs(answer, Date.now()) ?? 0;
  return challenge ? { kind: "challenge", challenge, waitMs } : { kind: "open", waitMs };
}

async function finalize(acme: Acme, domain: string, order: Order, url: string): Promise<Answer> {
  const csr = await signingRequest(order.key, domain);
  return acme.post(url, { csr }).catch(async (error: unknown) => {
    if (!(error instanceof Trouble && error.kind === "refused")) throw error;
    // The request of an earlier manager may have arrived first. Then its certificate must be used.
    const answer = await acme.post(order.url);
    if (["processing", "valid"].includes(read(orderSchema, answer).status)) return answer;
    throw error;
  });
}

/** An authorization's challenge of this type, or null if that is no longer pending. */
async function challengeOf(
  acme: Acme,
  authorization: string,
  { doubt }: Order,
  type: ChallengeType,
): Promise<Pending | null> {
  const { status, challenges } = read(authorizationSchema, await acme.post(authorization));
  if (status === "valid") return null;
  const detail = challenges.find(({ error }) => error)?.error?.detail;
  if (status !== "pending")
    throw failedValidation(detail ?? `its state is "${status}"`, doubt, type);
  const challenge = challenges.find((each) => each.type === type);
  if (challenge === undefined) throw failedValidation(`it offers no challenge ${type}`, null, type);
  return challenge.status === "pending" ? { ...challenge, authorization } : null;
}

/** Asks the authority to validate a challenge. Each such request can count as a failure. */
export async function trigger(acme: Acme, url: string): Promise<void> {
  await acme.post(url, {}).catch((error: unknown) => {
    if (!(error instanceof Trouble && error.kind === "refused")) throw error;
    // Let's Encrypt answers 409 while it validates. After other refusals the next step tells more.
    if (error.status !== 409) throw new Trouble("passing", error.problem, { status: error.status });
  });
}

function usable(given: KeyPair, domain: string): KeyPair {
  try {
    const pair = canonicalPair(given);
    if (!factsOf(pair).names.includes(domain)) throw new Error(`It is not for ${domain}`);
    return pair;
  } catch (error) {
    const message = `The authority has issued a certificate that orch cannot use. ${messageOf(error)}`;
    throw new Trouble("refused", { message, hint: "Ask the operator of the authority." });
  }
}

/** When the authority wants a renewal (ARI), and when to ask again. Null without ARI. */
export async function advice(
  acme: Acme,
  pair: KeyPair,
): Promise<{ readonly window: Life; readonly waitMs: number | null } | null> {
  const { renewalInfo } = acme.directory;
  const id = renewalId(pair);
  if (renewalInfo === undefined || id === null) return null;
  const answer = await acme.get(`${renewalInfo.replace(/\/$/, "")}/${id}`);
  const { start, end } = read(adviceSchema, answer).suggestedWindow;
  if (end < start) return null;
  return { window: { fromMs: start, untilMs: end }, waitMs: retryAfterMs(answer, Date.now()) };
}
