import { z } from "zod";
import { parseDurationMs } from "../lib/duration.ts";
import { fault, type Fault, orNull } from "../lib/errors.ts";
import type { Moment } from "../lib/moment.ts";
import type { Commit, Stamp } from "../state/jobs/job-history.ts";
import { MAX_SENDER_LENGTH } from "../state/names.ts";
import {
  commitSchema,
  flagsSchema,
  releaseSchema,
  senderSchema,
} from "../state/schemas/jobs/stamp.ts";
import { problemAt } from "./common.ts";

/** The parsers and schemas for the parts of requests that several routes share. */

export const DEFAULT_TIMEOUT_MS = 15_000;
/**
 * The longest timeout. A client that wants to wait longer can repeat the request with the same
 * idempotency key.
 */
export const MAX_TIMEOUT_MS = 600_000;
const MAX_TAIL_LINES = 100_000;

const rfc3339 = z.iso.datetime({ offset: true });

/**
 * Parses a duration ("10m" means 10 minutes ago), an RFC 3339 time or epoch milliseconds. Returns
 * null for any other text.
 */
export function parseMoment(text: string): Moment | null {
  const ago = parseDurationMs(text);
  if (ago !== null) return { kind: "ago", ms: ago };
  if (/^\d{1,15}$/.test(text)) return { kind: "at", ms: Number(text) };
  if (!rfc3339.safeParse(text).success) return null;
  return { kind: "at", ms: Date.parse(text) };
}

/**
 * The last event that a client has received: event number `seen` of the log entry `index`. The
 * client also has the events of all earlier entries.
 */
export interface EventPosition {
  readonly index: number;
  /** The number of the event among those of its log entry, counted from 1. */
  readonly seen: number;
}

/**
 * Parses the id of a server-sent event. One log entry can cause several events. The id of its first
 * event is the log index; the next events have the ids `<index>.2`, `<index>.3` and so on. A client
 * that loses its connection between two of these events can therefore continue with the right one.
 */
export function parseEventId(text: string): EventPosition | null {
  const match = /^(\d{1,15})(?:\.([1-9]\d{0,8}))?$/.exec(text);
  if (match === null) return null;
  return { index: Number(match[1]), seen: Number(match[2] ?? 1) };
}

/** Where an event stream begins: after a log index, or at a time. */
export type EventsFrom =
  | { readonly kind: "after"; readonly index: number }
  | { readonly kind: "since"; readonly moment: Moment };

/** Parses a log index (only digits), a duration or an RFC 3339 time. */
export function parseEventsFrom(text: string): EventsFrom | null {
  if (/^\d{1,15}$/.test(text)) return { kind: "after", index: Number(text) };
  const moment = parseMoment(text);
  return moment === null ? null : { kind: "since", moment };
}

/**
 * Parses a timeout, given in milliseconds or as a duration. Returns null if it is not valid or too
 * long.
 */
export function parseTimeoutMs(text: string): number | null {
  const timeoutMs = /^\d{1,9}$/.test(text) ? Number(text) : parseDurationMs(text);
  if (timeoutMs === null || timeoutMs < 1 || timeoutMs > MAX_TIMEOUT_MS) return null;
  return timeoutMs;
}

/** Parses a version, written as 7 or as the entity tag "7". Returns null for any other text. */
export function parseVersion(text: string): number | null {
  const match = /^(?:(\d{1,15})|"(\d{1,15})")$/.exec(text);
  return match === null ? null : Number(match[1] ?? match[2]);
}

function parseCommit(text: string): Commit | null {
  const hash = text.replace(/-dirty$/, "");
  return commitSchema.safeParse({ hash, isDirty: hash !== text }).data ?? null;
}

function parseFlags(text: string): readonly string[] | null {
  return orNull(() => flagsSchema.parse(JSON.parse(decodeURIComponent(text))));
}

function parseRelease(text: string): NonNullable<Stamp["release"]> | null {
  return orNull(() => releaseSchema.partial().parse(JSON.parse(decodeURIComponent(text))));
}

function parseSender(text: string): string | null {
  return orNull(() => senderSchema.parse(decodeURIComponent(text)));
}

/**
 * Builds a schema for text that `parse` accepts. If `parse` returns null, the error message is
 * "expected", followed by the text in `expected`.
 */
function parsed<T extends object | number | string>(
  parse: (text: string) => T | null,
  expected: string,
): z.ZodType<T, string> {
  return z.string().transform((text, context) => {
    const value = parse(text);
    if (value !== null) return value;
    context.addIssue({ code: "custom", message: `expected ${expected}` });
    // oxlint-disable-next-line typescript/no-unsafe-never -- zod discards this value after an issue
    return z.NEVER;
  });
}

const timeout = parsed(
  parseTimeoutMs,
  "milliseconds or a duration such as 30s, at most 10 minutes",
);
export const flag = z
  .enum(["true", "false", "1", "0"])
  .transform((text) => text === "true" || text === "1");

/**
 * A name or id by which a client refers to a job, a node or another object. The object may not
 * exist.
 */
export const NAME_SCHEMA: z.ZodString = z.string().min(1).max(256);

/** The schemas of the query parameters. */
export const QUERY = {
  timeout: timeout
    .optional()
    .describe(
      "How long to wait for the cluster, in milliseconds or as a duration (default 15s, at most 10m)",
    ),
  consistency: z
    .enum(["linearizable", "stale"])
    .optional()
    .describe("stale: return what the answering node knows itself, without asking the manager"),
  job: NAME_SCHEMA.optional().describe("Only tasks of this job"),
  service: NAME_SCHEMA.optional().describe("Only tasks of services with this name"),
  node: NAME_SCHEMA.optional().describe("Only tasks on this node, named by id or name"),
  all: flag.optional().describe("Include tasks that have ended"),
  force: flag.optional().describe("Remove the node even if it is up"),
  follow: flag.optional().describe("Keep the connection open and send new lines"),
  tail: parsed(
    (text) => (/^\d{1,6}$/.test(text) && Number(text) <= MAX_TAIL_LINES ? Number(text) : null),
    `a number of lines, at most ${MAX_TAIL_LINES}`,
  )
    .optional()
    .describe("Only the last lines of the existing output"),
  since: parsed(parseMoment, "a duration such as 10m, an RFC 3339 time or epoch milliseconds")
    .optional()
    .describe(
      "Only lines since this time: a duration ago (10m), an RFC 3339 time or epoch milliseconds",
    ),
  eventsSince: parsed(parseEventsFrom, "a log index, a duration such as 10m or an RFC 3339 time")
    .optional()
    .describe(
      "Only events after this log index, or since this time: a duration ago (10m) or an RFC 3339 time",
    ),
} as const;

export const READ_QUERY = z.strictObject({
  timeout: QUERY.timeout,
  consistency: QUERY.consistency,
});
export const WRITE_QUERY = z.strictObject({ timeout: QUERY.timeout });

export const NO_PARAMS = z.strictObject({});
export const nodeParams = z.strictObject({ id: NAME_SCHEMA.describe("The node's id or name") });
export const jobParams = z.strictObject({ name: NAME_SCHEMA });
export const taskParams = z.strictObject({
  id: NAME_SCHEMA.describe("A task id, or a slot <job>.<service>.<n> for its newest task"),
});

/** The schema for routes that take no body. A body that a client sends anyway is ignored. */
export const NO_BODY: z.ZodType<null> = z.unknown().transform(() => null);
/** The body of a write that needs no data: a client may leave it out or send `{}`. */
export const EMPTY_BODY = z.strictObject({}).nullish();

/** A key that the client makes from a passphrase: 32 bytes in base64url. */
export const backupKeySchema = z
  .string()
  .regex(/^[\w-]{43}$/, "must be 32 bytes in base64url without padding");

/** The request headers that the API uses, by their lower-case name. */
export const HEADERS = {
  "orch-timeout": timeout
    .optional()
    .describe("The same as the query parameter timeout, which takes precedence"),
  "idempotency-key": z
    .string()
    .regex(/^[\x20-\x7e]{1,128}$/, "expected 1 to 128 printable ASCII characters")
    .optional()
    .describe(
      "Makes the write safe to repeat: it is done once per key, and every repetition gets the same answer",
    ),
  "if-match": parsed(parseVersion, 'a version: 7 or "7"')
    .optional()
    .describe("The version that the job or config must have now; 0 means that it must not exist"),
  "if-none-match": z
    .literal("*", "expected *")
    .optional()
    .describe(
      "* means that the config must not exist, like If-Match: 0; cannot be used with If-Match",
    ),
  "orch-commit": parsed(parseCommit, "the whole hash of a git commit, and perhaps -dirty")
    .optional()
    .describe("The git commit, for the job's history; -dirty after it means uncommitted changes"),
  "orch-sender": parsed(
    parseSender,
    `1 to ${MAX_SENDER_LENGTH} percent-encoded characters, and no control characters`,
  )
    .optional()
    .describe("Who sends the change, for the job's history; percent-encoded"),
  "orch-flags": parsed(parseFlags, "a percent-encoded JSON list of flags that choose a job")
    .optional()
    .describe("How `orch run` chose the job, for advice that repeats the command"),
  "orch-release": parsed(parseRelease, "a percent-encoded JSON object with branch and subject")
    .optional()
    .describe("The commit's branch and the first line of its message, for the job's history"),
  "last-event-id": parsed(parseEventId, "the id of an event of this stream")
    .optional()
    .describe("The id of the last event that the client received; takes precedence over since"),
} as const;

export type HeaderName = keyof typeof HEADERS;

/**
 * Returns the fault for input that does not match its schema. `where` is the part of the request:
 * "path", "query", "body" or "header". The details list every problem.
 */
export function inputFault(where: string, error: z.ZodError): Fault {
  const problems = error.issues
    .slice(0, 100)
    .map((issue) => problemAt(issue.path.map(String).join("."), issue.message, ""));
  const [first] = problems;
  const at = first === undefined || first.path === "" ? "" : `${first.path}: `;
  const more = problems.length > 1 ? ` (and ${problems.length - 1} more)` : "";
  return fault(
    "invalid",
    `The ${where} is not valid: ${at}${first?.message ?? "it does not have the expected form"}${more}`,
    "GET /v1/openapi.json describes the input of each route.",
    { problems },
  );
}
