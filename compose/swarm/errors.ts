import { ERRORS, type Fault, fault, OrchError } from "../../lib/errors.ts";

/* Errors in Docker's form. Clients search these texts, so they must stay as Docker has them. */

const RPC_STATUS = { InvalidArgument: 400, FailedPrecondition: 400, AlreadyExists: 409 };
const OUT_OF_SEQUENCE = "rpc error: code = Unknown desc = update out of sequence";
const NO_LEADER =
  "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are online. `orch cluster status` shows which voters are missing.";

/** An error that the client gets with exactly this status and text. */
export function dockerError(status: number, message: string): OrchError {
  return new OrchError(fault("invalid", message, "", { dockerStatus: status }));
}

export function rpcError(code: keyof typeof RPC_STATUS, description: string): OrchError {
  return dockerError(RPC_STATUS[code], `rpc error: code = ${code} desc = ${description}`);
}

export function notFound(kind: string, reference: string): OrchError {
  return dockerError(404, `${kind} ${reference} not found`);
}

/** The client's `version` is not the present one. */
export function outOfSequence(): OrchError {
  return dockerError(500, OUT_OF_SEQUENCE);
}

/** Refuses something that orch has no counterpart for. `hint` says in sentences what to do. */
export function unsupported(what: string, because: string, hint: string): OrchError {
  return dockerError(501, `orch does not support ${what}, because ${because}. ${hint}`);
}

/** Returns what a client of the Docker API is told about any fault. */
export function errorAnswer({ code, message, hint, details }: Fault): {
  readonly status: number;
  readonly message: string;
} {
  const status = details["dockerStatus"];
  if (typeof status === "number") return { status, message };
  if (code === "no-manager") return { status: 503, message: NO_LEADER };
  // The hint is about idempotency keys, which Docker's clients do not have.
  if (code === "unknown") return { status: ERRORS[code].status, message };
  if (code === "version-mismatch") return { status: 500, message: OUT_OF_SEQUENCE };
  return { status: ERRORS[code].status, message: hint === "" ? message : `${message}. ${hint}` };
}
