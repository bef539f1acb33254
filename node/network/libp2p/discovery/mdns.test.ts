import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { decodePacket, encodeAnswer, encodeQuestions } from "./mdns.ts";

const SERVICE = "_orch-0123456789";
const LABEL = "0123456789abcdef0123456789abcdef";

/** A packet with a header and these parts. */
function packet(flags: number, questions: number, answers: number, ...parts: Buffer[]): Buffer {
  const header = Buffer.alloc(12);
  for (const [at, value] of [0, flags, questions, answers].entries())
    header.writeUInt16BE(value, 2 * at);
  return Buffer.concat([header, ...parts]);
}

function name(...labels: readonly string[]): Buffer {
  return Buffer.concat(
    labels.map((label) => Buffer.concat([Buffer.from([label.length]), Buffer.from(label)])),
  );
}

const END = Buffer.from([0]);
const TXT_IN = Buffer.from([0, 16, 0, 1]);

/**
 * A packet with two records. A chain of pointers leads from the second record's name to the first
 * record's name. The intermediate pointers are in the first record's data, which is not text.
 */
function chained(pointers: number): Buffer {
  const first = Buffer.concat([name(LABEL, SERVICE, "_udp", "local"), END]);
  const dataAt = 12 + first.length + 10;
  const chain = Buffer.alloc(2 * pointers);
  for (let i = 0; i < pointers; i++)
    chain.writeUInt16BE(0xc0_00 | (i === 0 ? 12 : dataAt + 2 * (i - 1)), 2 * i);
  const data = chain.subarray(0, -2);
  const fixed = Buffer.concat([TXT_IN, Buffer.from([0, 0, 0, 120])]);
  const length = Buffer.from([data.length >> 8, data.length & 0xff]);
  const opaque = Buffer.from([0, 10, 0, 1, 0, 0, 0, 120]);
  return packet(0x84_00, 0, 2, first, opaque, length, data, chain.subarray(-2), fixed, END, END);
}

describe("a packet", () => {
  it("with several questions is read as it was written", () => {
    const labels = [LABEL, "b", "c"];
    const bytes = encodeQuestions(SERVICE, labels);
    expect(decodePacket(SERVICE, bytes)).toEqual({ questions: labels, answers: [] });
  });

  it("with an answer is read as it was written", () => {
    const texts = ["t=1", "a=/ip4/10.0.0.1/tcp/7400", "x".repeat(255), ""];
    const bytes = encodeAnswer(SERVICE, LABEL, texts);
    expect(decodePacket(SERVICE, bytes)).toEqual({
      questions: [],
      answers: [{ label: LABEL, texts }],
    });
  });

  it("has the format of RFC 1035", () => {
    const question = name(LABEL, SERVICE, "_udp", "local");
    expect(Buffer.from(encodeQuestions(SERVICE, [LABEL]))).toEqual(
      packet(0, 1, 0, question, END, TXT_IN),
    );
    expect(Buffer.from(encodeAnswer(SERVICE, LABEL, ["hi"]))).toEqual(
      packet(
        0x84_00,
        0,
        1,
        question,
        END,
        // The record has the type TXT, the class IN with the flush bit, a TTL of 120 s, and three
        // bytes of data.
        Buffer.from([0, 16, 0x80, 1, 0, 0, 0, 120, 0, 3]),
        name("hi"),
      ),
    );
  });

  it("is written and read as by the release 42d1f2c", () => {
    const asked = Buffer.from(
      "AAAAAAACAAAAAAAAIDAxMjM0NTY3ODlhYmNkZWYwMTIzNDU2Nzg5YWJjZGVmEF9vcmNoLTAxMjM0NTY3ODkEX3VkcAVsb2NhbAAAEAABAWIQX29yY2gtMDEyMzQ1Njc4OQRfdWRwBWxvY2FsAAAQAAE=",
      "base64",
    );
    const said = Buffer.from(
      "AACEAAAAAAEAAAAAIDAxMjM0NTY3ODlhYmNkZWYwMTIzNDU2Nzg5YWJjZGVmEF9vcmNoLTAxMjM0NTY3ODkEX3VkcAVsb2NhbAAAEIABAAAAeAAdA3Q9MRhhPS9pcDQvMTAuMC4wLjEvdGNwLzc0MDA=",
      "base64",
    );
    const texts = ["t=1", "a=/ip4/10.0.0.1/tcp/7400"];
    expect(encodeQuestions(SERVICE, [LABEL, "b"])).toEqual(asked);
    expect(encodeAnswer(SERVICE, LABEL, texts)).toEqual(said);
    expect(decodePacket(SERVICE, asked)?.questions).toEqual([LABEL, "b"]);
    expect(decodePacket(SERVICE, said)?.answers).toEqual([{ label: LABEL, texts }]);
  });

  it("may have capital letters, and names that point back", () => {
    const first = name(LABEL.toUpperCase(), SERVICE, "_UDP", "Local");
    // The second name is a label and a pointer to the service in the first name. The service begins
    // after the packet's header and the first label.
    const back = Buffer.from([0xc0, 12 + 1 + LABEL.length]);
    const bytes = packet(0, 2, 0, first, END, TXT_IN, name("other"), back, TXT_IN);
    expect(decodePacket(SERVICE, bytes)?.questions).toEqual([LABEL, "other"]);
  });
});

describe("a packet is ignored", () => {
  it("if it is about another cluster, service or record type", () => {
    expect(decodePacket(SERVICE, encodeQuestions("_orch-other", [LABEL]))).toBeNull();
    expect(
      decodePacket(SERVICE, packet(0, 1, 0, name(LABEL, SERVICE, "_tcp", "local"), END, TXT_IN)),
    ).toBeNull();
    const pointer = Buffer.from([0, 12, 0, 1]);
    const asked = name(LABEL, SERVICE, "_udp", "local");
    expect(decodePacket(SERVICE, packet(0, 1, 0, asked, END, pointer))).toBeNull();
  });

  it("if it has answers in a question, or questions in an answer", () => {
    const asked = encodeQuestions(SERVICE, [LABEL]);
    const said = encodeAnswer(SERVICE, LABEL, ["t=1"]);
    // Change only the headers, so that the question claims to be an answer, and the answer to be a
    // question.
    asked[2] = 0x84;
    said[2] = 0;
    expect([decodePacket(SERVICE, asked), decodePacket(SERVICE, said)]).toEqual([null, null]);
  });
});

describe("a malformed packet", () => {
  it("does not hang the reader if a name points at itself, or ahead, or never ends", () => {
    for (const to of [12, 14, 40]) {
      const loop = Buffer.from([0xc0, to]);
      const bytes = packet(0, 1, 0, loop, TXT_IN, name(SERVICE));
      expect(decodePacket(SERVICE, bytes)).toBeNull();
    }
    const long = Array.from({ length: 20 }, () => name("x".repeat(60)));
    expect(decodePacket(SERVICE, packet(0, 1, 0, ...long, name(SERVICE), END, TXT_IN))).toBeNull();
  });

  it("may have only a few pointers in a name, so that a name is read quickly", () => {
    const read = [10, 11, 4_000].map((pointers) => decodePacket(SERVICE, chained(pointers)));
    expect(read.map((one) => one?.answers.length ?? 0)).toEqual([1, 0, 0]);
  });

  it("is read only up to a limit", () => {
    const many = Array.from({ length: 100 }, (_, i) => `l${i}`);
    expect(decodePacket(SERVICE, encodeQuestions(SERVICE, many))?.questions).toHaveLength(64);
    const huge = Buffer.concat([encodeQuestions(SERVICE, [LABEL]), Buffer.alloc(9_000)]);
    expect(decodePacket(SERVICE, huge)).toBeNull();
  });

  it("never throws, wherever it is cut or changed", async () => {
    const whole = [
      encodeQuestions(SERVICE, [LABEL, "b"]),
      encodeAnswer(SERVICE, LABEL, ["t=1", "a=/ip4/10.0.0.1/tcp/7400"]),
    ];
    for (const bytes of whole) {
      for (let end = 0; end < bytes.length; end++)
        expect(() => decodePacket(SERVICE, bytes.subarray(0, end))).not.toThrow();
    }
    await fc.assert(
      fc.property(fc.nat(1), fc.nat(1_000), fc.nat(255), fc.nat(1_000), (which, at, value, cut) => {
        const bytes = Uint8Array.from(whole[which] ?? []);
        bytes[at % bytes.length] = value;
        decodePacket(SERVICE, bytes.subarray(0, bytes.length - (cut % 8)));
      }),
    );
  });
});
