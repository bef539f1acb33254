import { createServer } from "node:http";
import { Duplex } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Exchange } from "./exchange.ts";
import { HttpConnection } from "./http.ts";

/** A connection on which `text` arrives in pieces of `pieceBytes`. */
function arriving(text: string, pieceBytes = Infinity): Duplex {
  const socket = new Duplex({
    readableObjectMode: true,
    read: () => {},
    write: (_, __, done) => done(),
  });
  for (let at = 0; at < text.length; at += pieceBytes)
    socket.push(Buffer.from(text.slice(at, at + pieceBytes), "latin1"));
  return socket;
}

/** Returns the complete requests before the first error. */
async function readByOrch(socket: Duplex): Promise<unknown[]> {
  socket.push(null);
  const client = new HttpConnection(socket);
  const found: unknown[] = [];
  try {
    for (;;) {
      const exchange = new Exchange(client, await client.head());
      found.push([exchange.request.target, exchange.headers["x"], await exchange.text()]);
      exchange.end();
    }
  } catch {
    return found;
  }
}

async function readByNode(socket: Duplex): Promise<unknown[]> {
  const found: unknown[] = [];
  let count = 0;
  createServer({ requireHostHeader: false }, (request) => {
    const at = count++;
    let body = "";
    request.on("data", (bytes: Buffer) => (body += bytes.toString()));
    request.on("end", () => (found[at] = [request.url, request.headers["x"], body]));
  })
    .on("clientError", () => {})
    .emit("connection", socket);
  await nextTurn();
  socket.destroy();
  return found;
}

const content = fc.constantFrom("a", "\r\n", "0\r\n\r\n", "GET /hidden HTTP/1.1\r\n\r\n");
const chunk = fc
  .tuple(content, fc.constantFrom("", "00"), fc.constantFrom("", ";a", ';a="b;c"'))
  .map(([text, zeros, more]) => `${zeros}${text.length.toString(16)}${more}\r\n${text}\r\n`);
const framed = fc.oneof(
  fc.constant("\r\n"),
  content.map((text) => `content-LENGTH: ${text.length}\r\n\r\n${text}`),
  fc
    .tuple(fc.array(chunk, { maxLength: 3 }), fc.constantFrom("", "Sum: 1\r\n"))
    .map(
      ([all, trailer]) => `Transfer-Encoding: Chunked\r\n\r\n${all.join("")}0\r\n${trailer}\r\n`,
    ),
);
const header = fc.constantFrom("X:a\r\n", "x: \ta b \r\n", "X: \u00a0a\u00a0\r\n", "Y:\r\n");
const valid = fc
  .tuple(fc.constantFrom("GET", "POST", "\r\nPUT"), fc.nat(9), fc.array(header), framed)
  .map(([method, n, lines, rest]) => `${method} /${n} HTTP/1.1\r\n${lines.join("")}${rest}`);
const pipeline = fc.array(valid, { minLength: 1, maxLength: 3 });

test("valid requests are read as Node.js reads them, however they are cut", async () => {
  await fc.assert(
    fc.property(pipeline, fc.integer({ min: 1, max: 200 }), async (all, pieceBytes) => {
      const found = await readByOrch(arriving(all.join(""), pieceBytes));
      expect(found).toHaveLength(all.length);
      expect(found).toEqual(await readByNode(arriving(all.join(""))));
    }),
    { numRuns: 40 },
  );
});

test("a damaged request never has another meaning than it has for Node.js", async () => {
  const noise = fc.constantFrom("", "Content-Length: 1\r\n", ..."\r\n\t\0 :;,+-01f".split(""));
  await fc.assert(
    fc.property(pipeline, fc.noBias(fc.nat()), fc.nat(2), noise, async (all, n, cut, put) => {
      const whole = all.join("");
      const at = n % whole.length;
      const text = whole.slice(0, at) + put + whole.slice(at + cut);
      const [ours, theirs] = [await readByOrch(arriving(text)), await readByNode(arriving(text))];
      // Either may refuse first. For example, Docker allows a line end without a carriage return.
      expect(ours.slice(0, theirs.length)).toEqual(theirs.slice(0, ours.length));
    }),
    { numRuns: 100 },
  );
});

test("no byte beside a length is overlooked, because a proxy might read another length", async () => {
  for (const byte of "\0\v\f\r\u007f\u0085\u00a0+-,;") {
    for (const rest of [
      `Content-Length:${byte}1\r\n\r\na`,
      `Content-Length${byte === "+" || byte === "-" ? " " : byte}:1\r\n\r\na`,
      `Transfer-Encoding: chunked${byte}\r\n\r\n0\r\n\r\n`,
      `Transfer-Encoding: chunked\r\n\r\n${byte}0\r\n\r\n`,
    ])
      expect([rest, await readByOrch(arriving(`POST / HTTP/1.1\r\n${rest}`))]).toEqual([rest, []]);
  }
});

test.each([
  ["requests", "", "GET / HTTP/1.1\r\n\r\n"],
  ["empty lines", "", "\n"],
  ["headers", "GET / HTTP/1.1\r\n", "a:\r\n"],
  ["chunks", "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n", "1\r\na\r\n"],
])("a flood of %s lets the event loop turn", async (_, start, repeated) => {
  const turn = nextTurn("turned");
  const reading = readByOrch(arriving(start + repeated.repeat(300)));
  expect(await Promise.race([turn, reading])).toBe("turned");
  await reading;
});

test("the reason for decision 0056 holds: Node.js offers no hijack without an Upgrade header", async () => {
  const events: string[] = [];
  const server = createServer({ shouldUpgradeCallback: () => true });
  for (const name of ["upgrade", "request", "clientError"])
    server.on(name, () => events.push(name));
  server.emit("connection", arriving("POST /attach HTTP/1.1\r\nHost: a\r\n\r\nraw input\n"));
  await nextTurn();
  expect(events).toEqual(["request", "clientError"]);
});
