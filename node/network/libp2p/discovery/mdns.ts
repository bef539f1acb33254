import dns from "dns-packet";

/**
 * The small part of multicast DNS (RFC 6762) that members need to find each other: questions for
 * the TXT record of a name, and answers with such a record. Everything else on that port belongs to
 * other programs and is ignored.
 */

/** A reader for one part of a packet. `bytes` is the size of the part that it has read last. */
interface PartReader<Part> {
  readonly decode: ((packet: Buffer, at: number) => Part) & { readonly bytes: number };
}

// The library exports these readers, but its types leave them out.
declare module "dns-packet" {
  export const name: PartReader<string>;
  export const txt: PartReader<Buffer[]>;
}

export const MDNS_PORT = 5353;
/** The longest packet that RFC 6762 allows. */
const MAX_PACKET_BYTES = 9_000;
/** At most this many questions, and this many records, are read from one packet. */
const MAX_PARTS = 64;
/**
 * At most this many pointers may follow each other in one name. The library refuses loops and long
 * names, but each name of a packet could still lead through one chain of thousands of pointers.
 */
const MAX_POINTERS = 10;
const HEADER_BYTES = 12;
const TYPE_TXT = 16;
const RESPONSE = 0x80_00;
const TTL_S = 120;
const POINTER = 0xc0;

/** What a packet says about one service. A label is the first part of a name, in lower case. */
export interface MdnsPacket {
  readonly questions: readonly string[];
  readonly answers: readonly { readonly label: string; readonly texts: readonly string[] }[];
}

/** Encodes questions for the TXT records of `<label>.<service>._udp.local`. */
export function encodeQuestions(service: string, labels: readonly string[]): Uint8Array {
  const questions = labels.map((label) => ({ type: "TXT", name: nameOf(service, label) }) as const);
  return dns.encode({ type: "query", questions });
}

/**
 * Encodes the TXT record of `<label>.<service>._udp.local`. No text may be longer than 255 bytes.
 */
export function encodeAnswer(service: string, label: string, texts: readonly string[]): Uint8Array {
  const name = nameOf(service, label);
  return dns.encode({
    type: "response",
    flags: dns.AUTHORITATIVE_ANSWER,
    // With `flush`, the record replaces all earlier ones of the same name.
    answers: [{ type: "TXT", name, ttl: TTL_S, flush: true, data: [...texts] }],
  });
}

/**
 * What a packet says about the service. Null if it says nothing, or is not a valid packet. Never
 * throws. It does not use `dns.decode`, which decodes records of all types: one hostile NSEC record
 * keeps that busy for milliseconds.
 */
export function decodePacket(service: string, bytes: Uint8Array): MdnsPacket | null {
  const packet = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (packet.length < HEADER_BYTES || packet.length > MAX_PACKET_BYTES) return null;
  // If the packet is about the service, it contains the service's name as plain text at least once.
  // A compressed name only points to such a place.
  if (!packet.includes(service)) return null;
  const isAnswer = (packet.readUInt16BE(2) & RESPONSE) !== 0;
  const [asked, said] = [packet.readUInt16BE(4), packet.readUInt16BE(6)];
  const parts = asked > MAX_PARTS ? MAX_PARTS : asked + Math.min(said, MAX_PARTS);
  const questions: string[] = [];
  const answers: { label: string; texts: string[] }[] = [];
  try {
    for (let part = 0, at = HEADER_BYTES; part < parts && hasFewPointers(packet, at); part++) {
      const name = dns.name.decode(packet, at).toLowerCase();
      const [label = ""] = name.split(".");
      // A name is followed by a type and a class. A record also has a TTL, a length and data.
      const typeAt = at + dns.name.decode.bytes;
      const isRecord = part >= asked;
      at = typeAt + (isRecord ? 10 + packet.readUInt16BE(typeAt + 8) : 4);
      if (at > packet.length) break;
      if (name !== nameOf(service, label) || packet.readUInt16BE(typeAt) !== TYPE_TXT) continue;
      if (!isRecord && !isAnswer) questions.push(label);
      if (isRecord && isAnswer)
        answers.push({ label, texts: dns.txt.decode(packet, typeAt + 8).map(String) });
    }
  } catch {
    // The rest of the packet is malformed. The parts before it still count.
  }
  return questions.length + answers.length === 0 ? null : { questions, answers };
}

function hasFewPointers(packet: Buffer, nameAt: number): boolean {
  for (let pointers = 0, at = nameAt; pointers <= MAX_POINTERS;) {
    const length = packet.readUInt8(at);
    if (length === 0) return true;
    if (length >= POINTER) pointers += 1;
    at = length >= POINTER ? packet.readUInt16BE(at) & 0x3f_ff : at + 1 + length;
  }
  return false;
}

function nameOf(service: string, label: string): string {
  return `${label}.${service}._udp.local`;
}
