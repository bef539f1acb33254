import { assert } from "../lib/assert.ts";
import type { Envelope } from "./command.ts";
import { commandOutlines, envelopeOutline } from "./schemas/command.ts";
import { isObject } from "./schemas/outline.ts";

/**
 * Stops the process if the value does not look like a log entry. This happens only if the entry is
 * damaged, or if a newer version of orch wrote it. The node must not skip such an entry, because
 * its state would then differ from that of the other nodes.
 */
export function assertEnvelope(value: unknown): asserts value is Envelope {
  assert(isObject(value), "a log entry is not an object");
  const wrongPart = envelopeOutline(value);
  if (wrongPart !== null) wrongOutline("a log entry", wrongPart);
  const command: unknown = Reflect.get(value, "command");
  assert(isObject(command), "a log entry has no command");
  const kind: unknown = Reflect.get(command, "kind");
  const outline = commandOutlines.get(kind);
  // The messages are built only on failure, because this runs for every entry.
  if (outline === undefined) {
    const unknown = `this version of orch does not know the command ${JSON.stringify(kind)}`;
    assert(false, `${unknown}; a newer version may have written it`);
  }
  const wrongField = outline(command);
  if (wrongField !== null) wrongOutline(`the command ${String(kind)}`, wrongField);
  const offset: unknown = Reflect.get(value, "dateOffsetMs");
  assert(
    offset === undefined || Number.isSafeInteger(offset),
    "the date offset of a log entry is not a whole number",
  );
  const hasSecret = typeof Reflect.get(value, "joinSecret") === "string";
  assert(
    hasSecret === (kind === "node-remove"),
    "a log entry has a join secret if it removes a node, and only then",
  );
}

function wrongOutline(what: string, field: string): never {
  assert(false, `${what} has a missing or wrong field: ${field}`);
}
