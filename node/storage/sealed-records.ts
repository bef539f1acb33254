import { type LogKey, SEAL_BYTES } from "./log-key.ts";
import type { EncodedRecord } from "./records.ts";

/*
 * A sealed record is this mark, which is not the kind of any part, and then the sealed bytes of a
 * plain record. The checksums of frames.ts cover the result, so a torn write is found without the
 * key, and a wrong key never makes a record look torn.
 */
const MARK = Buffer.from("seal");

export function sealRecord(record: EncodedRecord, key: LogKey): EncodedRecord {
  return {
    bytes: MARK.length + SEAL_BYTES + record.bytes,
    put: (into, from) => {
      record.put(into, from);
      const sealed = key.seal(into.subarray(from, from + record.bytes));
      let at = from + MARK.copy(into, from);
      for (const part of sealed) at += part.copy(into, at);
    },
  };
}

export function isSealedRecord(payload: Buffer): boolean {
  return MARK.equals(payload.subarray(0, MARK.length));
}

/** Returns the plain bytes of any record. Throws Damage. */
export function openRecord(payload: Buffer, key: LogKey): Buffer {
  return isSealedRecord(payload) ? key.open("a record", payload.subarray(MARK.length)) : payload;
}
