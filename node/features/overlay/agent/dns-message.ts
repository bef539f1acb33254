import type { Socket } from "node:net";
import dns, { type Answer, type Question } from "dns-packet";

export const CODES = { ok: 0, failure: 2, noSuchName: 3, refused: 5 } as const;
const HEADER_BYTES = 12;
const MAX_QUERY_BYTES = 1_024;
const PLAIN_UDP_BYTES = 512;
/** An answer of this size needs no fragments. */
const EDNS_BYTES = 1_232;
const TCP_BYTES = 65_535;

export interface Query {
  readonly bytes: Buffer;
  readonly question: Question;
  readonly isTcp: boolean;
  /** The size of the longest UDP answer that the caller takes. Null without EDNS. */
  readonly ednsBytes: number | null;
}

/** Returns null for everything but an ordinary query with one question. */
export function readQuery(bytes: Buffer, isTcp: boolean): Query | null {
  if (bytes.length < HEADER_BYTES || bytes.length > MAX_QUERY_BYTES) return null;
  const isOrdinary = bytes.readUInt8(2) >> 3 === 0;
  const hasOnlyOneQuestion = bytes.readUInt16BE(4) === 1 && bytes.readUInt32BE(6) === 0;
  // The two additional records are for EDNS and a signature.
  if (!isOrdinary || !hasOnlyOneQuestion || bytes.readUInt16BE(10) > 2) return null;
  try {
    const { questions: [question] = [], additionals = [] } = dns.decode(bytes);
    const ednsBytes = additionals.find((each) => each.type === "OPT")?.udpPayloadSize ?? null;
    return question === undefined ? null : { bytes, question, isTcp, ednsBytes };
  } catch {
    return null;
  }
}

const EDNS: Answer = {
  type: "OPT",
  name: ".",
  udpPayloadSize: EDNS_BYTES,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
};

/** A truncated answer keeps the records that fit, because older versions of musl never use TCP. */
export function writeAnswer(query: Query, code: number, records: readonly Answer[] = []): Buffer {
  const { bytes, question, isTcp, ednsBytes } = query;
  const empty = { questions: [question], additionals: ednsBytes === null ? [] : [EDNS] };
  const udpBytes = Math.max(PLAIN_UDP_BYTES, Math.min(EDNS_BYTES, ednsBytes ?? 0));
  let leftBytes = (isTcp ? TCP_BYTES : udpBytes) - dns.encodingLength(empty);
  const answers: Answer[] = [];
  for (const record of records) {
    leftBytes -= dns.encodingLength({ answers: [record] }) - HEADER_BYTES;
    if (leftBytes < 0) break;
    answers.push(record);
  }
  const flags =
    code |
    dns.RECURSION_AVAILABLE |
    (bytes.readUInt16BE(2) & dns.RECURSION_DESIRED) |
    (leftBytes < 0 && !isTcp ? dns.TRUNCATED_RESPONSE : 0);
  return dns.encode({ ...empty, type: "response", id: bytes.readUInt16BE(0), flags, answers });
}

/** Returns the code of an answer, or null if the bytes are no answer to this query. */
export function codeOf(answer: Buffer, { bytes }: Query): number | null {
  if (answer.length < HEADER_BYTES || answer.readUInt16BE(0) !== bytes.readUInt16BE(0)) return null;
  return answer.readUInt8(2) >> 7 === 1 ? answer.readUInt8(3) & 0xf : null;
}

/** Over TCP, each message follows its length. */
export function framed(message: Buffer): Buffer {
  return Buffer.concat([Buffer.of(message.length >> 8, message.length & 0xff), message]);
}

/** The messages of a TCP connection. It reads only as fast as the caller takes them. */
export async function* framesOf(socket: Socket): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  for await (const chunk of socket) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 2 && rest.length >= 2 + rest.readUInt16BE(0)) {
      const end = 2 + rest.readUInt16BE(0);
      yield rest.subarray(2, end);
      rest = rest.subarray(end);
    }
  }
}
