import { ERRORS, fault, type ErrorCode, type Fault } from "../../../lib/errors.ts";
import { isObject, parseJson } from "../../../lib/json.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Encodes a fault for another node. */
export function encodeFault(reason: Fault): Uint8Array {
  return encoder.encode(JSON.stringify(reason));
}

/**
 * Decodes a fault that another node sent. If the bytes are not a valid fault, returns a fault with
 * the code `unknown` that says so.
 */
export function decodeFault(bytes: Uint8Array): Fault {
  const value = decodeJson(bytes);
  if (value === null || !isErrorCode(value["code"]) || typeof value["message"] !== "string") {
    return fault(
      "unknown",
      "Another node answered with an error that cannot be read",
      "Check that both nodes run the same version of orch.",
    );
  }
  const details = value["details"];
  return fault(
    value["code"],
    value["message"],
    typeof value["hint"] === "string" ? value["hint"] : "",
    isObject(details) ? details : {},
  );
}

/** The JSON object in `bytes`, or null. */
export function decodeJson(bytes: Uint8Array): Readonly<Record<string, unknown>> | null {
  try {
    const value = parseJson(decoder.decode(bytes));
    return isObject(value) ? value : null;
  } catch {
    return null;
  }
}

export function encodeJson(value: Readonly<Record<string, unknown>>): Uint8Array {
  return encoder.encode(JSON.stringify(value));
}

function isErrorCode(value: unknown): value is ErrorCode {
  return typeof value === "string" && Object.hasOwn(ERRORS, value);
}
