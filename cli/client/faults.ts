import {
  codeOf,
  type ErrorCode,
  ERRORS,
  fault,
  type Fault,
  messageOf,
  OrchError,
} from "../../lib/errors.ts";
import { parseAnswer } from "../boundary.ts";
import type { Endpoint } from "./endpoint.ts";

/* What the user is told when a call fails. */

const CODE_BY_STATUS: Readonly<Record<number, ErrorCode>> = {
  401: "unauthorized",
  403: "forbidden",
  404: "not-found",
  409: "conflict",
  413: "too-large",
  429: "overloaded",
  503: "no-manager",
  504: "unknown",
};

/**
 * Returns the fault in the body of an answer. If the body has none, the status decides the fault.
 */
export function parseFault(status: number, body: string, endpoint: Pick<Endpoint, "host">): Fault {
  try {
    const value = parseAnswer<Partial<Fault>>(body);
    if (typeof value.message === "string" && value.code !== undefined && value.code in ERRORS) {
      return fault(value.code, value.message, value.hint ?? "", value.details ?? {});
    }
  } catch {
    // The body is not JSON, so the answer may not come from an orch node.
  }
  return fault(
    CODE_BY_STATUS[status] ?? "bug",
    `${endpoint.host} answered with status ${status}, but without an error message`,
    "Check that this is the address of an orch node, and read the log of that node.",
    { status, body: body.slice(0, 1_000) },
  );
}

/** `logins`: why ssh or TLS has failed, for each address of that kind. */
export function nobodyFault(
  failures: Readonly<Record<string, string>>,
  logins: readonly Fault[] = [],
): OrchError {
  // A dead machine is the least telling reason.
  const telling = logins.find(({ code }) => code !== "unreachable") ?? logins[0];
  if (telling !== undefined) {
    const lines = Object.entries(failures).map(([host, reason]) =>
      logins.some(({ message }) => message === reason) ? reason : `${host}: ${reason}`,
    );
    if (lines.length <= 1) return new OrchError(telling);
    const message = ["No node can be reached:", ...lines].join("\n  ");
    return new OrchError({ ...telling, message, details: { failures } });
  }
  const tried = Object.entries(failures).map(([host, reason]) => `${host} (${reason})`);
  const where = tried.join(", ") || "there is no node on this machine that you may use";
  return new OrchError(
    fault(
      "unreachable",
      `No node can be reached: ${where}`,
      "Start this machine's node with `orch node start`. If it has none, run `orch node init`, or `orch dev` for a test. To use a node that runs elsewhere, name it with `--host ssh://user@node`. `orch node add user@host` makes a new cluster there.",
      { failures },
    ),
  );
}

export function lostFault(endpoint: Endpoint | undefined, reason: string): OrchError {
  return new OrchError(
    fault(
      "unreachable",
      `The connection to ${endpoint?.host ?? "the node"} broke: ${reason}`,
      "Try again.",
    ),
  );
}

export function timeoutFault(
  timeoutMs: number,
  failures: Readonly<Record<string, string>>,
): OrchError {
  return new OrchError(
    fault(
      "no-manager",
      `No answer within ${secondsOf(timeoutMs)} s`,
      "Try again, or wait longer with --timeout.",
      { failures },
    ),
  );
}

/**
 * The fault for a write that may have been done. A repeated command would have a new idempotency
 * key, so the change could be made twice.
 */
export function uncertainFault(
  timeoutMs: number,
  failures: Readonly<Record<string, string>>,
): OrchError {
  return new OrchError(
    fault(
      "unknown",
      `No node confirmed the change within ${secondsOf(timeoutMs)} s, so it may or may not have been made`,
      "Before you repeat the command, check with `orch ps`, `orch job ls`, `orch config ls` or `orch node ls` whether the change was made.",
      { failures },
    ),
  );
}

function secondsOf(durationMs: number): number {
  return Math.round(durationMs / 100) / 10;
}

const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ENOENT: "no such socket",
  EACCES: "permission denied",
  ECONNRESET: "connection reset",
  UND_ERR_SOCKET: "connection closed",
  UND_ERR_HEADERS_TIMEOUT: "no answer in time",
  UND_ERR_CONNECT_TIMEOUT: "no connection in time",
  ENOTFOUND: "unknown host name",
};

export function reasonOf(error: unknown): string {
  const code = codeOf(error);
  return (code === null ? undefined : REASONS[code]) ?? messageOf(error);
}
