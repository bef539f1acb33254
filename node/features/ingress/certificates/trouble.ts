import { z } from "zod";
import type { IngressProblem } from "../../../../contract/ingress.ts";
import { plain } from "../../../../lib/plain.ts";
import { isoTime } from "../../../../lib/time.ts";

/* What the errors of an ACME authority mean for orch, and how users read them. */

const HOUR_MS = 3_600_000;
/** The longest limit of Let's Encrypt lasts a week. */
const MAX_RETRY_AFTER_MS = 7 * 24 * HOUR_MS;
const MAX_CLOCK_ERROR_MS = 24 * HOUR_MS;
const MAX_DETAIL_CHARACTERS = 400;
const RETRY_HINT = "orch tries again by itself. A present certificate stays in use.";
export const ROOT_HINT =
  "For a private authority, give its root certificate with `orch ingress enable --acme-root FILE`. Otherwise check the machine's date.";

const VALIDATION_HINTS = {
  "http-01": "Check that the public DNS names the nodes, and that port 80 is open to the internet.",
  "dns-01": "Check that the provider of `--dns` serves the domain's public zone.",
} as const;
export type ChallengeType = keyof typeof VALIDATION_HINTS;

export interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly data: unknown;
}

export const errorSchema = z.object({ type: z.string().catch(""), detail: z.string().catch("") });

export class Trouble extends Error {
  override name = "Trouble";
  /** `passing` costs no validation, so it is soon tried again. `limited` lasts until `untilMs`. */
  readonly kind: "passing" | "limited" | "refused";
  readonly problem: IngressProblem;
  /** The last part of the type of ACME's error, such as `rateLimited`. Empty if there is none. */
  readonly type: string;
  readonly status: number;
  readonly untilMs: number;

  constructor(
    kind: Trouble["kind"],
    problem: IngressProblem,
    { type = "", status = 0, untilMs = 0 } = {},
  ) {
    super(problem.message);
    this.kind = kind;
    this.problem = problem;
    this.type = type;
    this.status = status;
    this.untilMs = untilMs;
  }
}

export function troubleOf(answer: Answer, nowMs: number): Trouble {
  const { status } = answer;
  const error = errorSchema.safeParse(answer.data).data;
  const type = error?.type.split(":").pop() ?? "";
  const detail = shortened(error?.detail ?? "") || `HTTP status ${status}`;
  const isLimit = status === 429 || type === "rateLimited";
  const waitMs = retryAfterMs(answer, nowMs) ?? (isLimit ? HOUR_MS : null);
  if (waitMs !== null && (isLimit || status >= 500)) {
    const problem = { message: `The authority asks orch to wait: ${detail}`, hint: RETRY_HINT };
    return new Trouble("limited", problem, { type, status, untilMs: nowMs + waitMs });
  }
  // An error that is not in ACME's form comes from something between orch and the authority.
  if (status >= 500 || ["", "badNonce", "orderNotReady", "accountDoesNotExist"].includes(type)) {
    const hint = status >= 500 ? RETRY_HINT : "Check the address in `orch ingress status`.";
    const problem = { message: `The authority has failed: ${detail}`, hint };
    return new Trouble("passing", problem, { type, status });
  }
  const hint = "Remove the cause, or bring your own certificate with `orch cert add`.";
  const problem = { message: `The authority refuses: ${detail}`, hint };
  return new Trouble("refused", problem, { type, status });
}

/** How long an answer asks orch to wait, at least a second. Null if it does not. */
export function retryAfterMs({ headers }: Answer, nowMs: number): number | null {
  const text = headers["retry-after"];
  if (typeof text !== "string") return null;
  // A date counts by the authority's own clock.
  const sentMs = Date.parse(String(headers["date"])) || nowMs;
  const waitMs = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - sentMs;
  return Number.isNaN(waitMs) ? null : Math.min(MAX_RETRY_AFTER_MS, Math.max(1000, waitMs));
}

/** With a wrong date, orch would renew certificates that are not due. */
export function clockTrouble({ headers }: Answer, nowMs: number): Trouble | null {
  const theirsMs = Date.parse(String(headers["date"]));
  if (Number.isNaN(theirsMs) || Math.abs(theirsMs - nowMs) <= MAX_CLOCK_ERROR_MS) return null;
  const message = `The manager's date is ${isoTime(nowMs)}, but the authority's is ${isoTime(theirsMs)}`;
  return new Trouble("passing", { message, hint: "Correct the clock of the manager's machine." });
}

export function noAnswer(url: string, why: string): Trouble {
  // Node.js adds advice about its own flags, which users of orch cannot follow.
  const reason = why.replace(/; if the root CA is installed locally.*/s, "");
  const message = `The authority at ${URL.parse(url)?.host ?? shortened(url)} cannot be reached: ${shortened(reason)}`;
  const hint = /certificate/.test(why)
    ? ROOT_HINT
    : `Check that the manager can connect to it. ${RETRY_HINT}`;
  return new Trouble("passing", { message, hint });
}

export function badAnswer(): Trouble {
  const hint = "Check that the address in `orch ingress status` is that of an ACME directory.";
  return new Trouble("passing", { message: "The authority's answer is not valid ACME", hint });
}

/** `doubt` is what the probe had found, which is usually the cause. */
export function failedValidation(
  detail: string,
  doubt: IngressProblem | null,
  type: ChallengeType,
): Trouble {
  const said = shortened(detail) || "it gave no reason";
  if (doubt !== null)
    return new Trouble("refused", {
      message: `${doubt.message}. The authority has failed too: ${said}`,
      hint: doubt.hint,
    });
  return new Trouble("refused", {
    message: `The authority could not validate the domain: ${said}`,
    hint: `${VALIDATION_HINTS[type]} Then run \`orch cert renew\`.`,
  });
}

function shortened(text: string): string {
  const line = plain(text).trim().replace(/\.$/, "");
  return line.length > MAX_DETAIL_CHARACTERS ? `${line.slice(0, MAX_DETAIL_CHARACTERS)}…` : line;
}
