import { connect } from "node:net";
import { orNull } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import { type EngineAddress, LOOP_HEADER } from "./address.ts";

/*
 * A quiet node asks its engine about once a second, and the Docker client takes far more processor
 * time for that than the engine. In HTTP/1.0, an answer is just a head and the JSON.
 */

const HEAD_END = "\r\n\r\n";
/** An endless answer would outgrow the longest string, and that would end the process. */
const MAX_CHARACTERS = { head: 16_384, all: 16_000_000 };

/**
 * Gets a list from an engine on a socket. Null if the answer is anything else, or if there is none.
 * The caller then asks with the client, which understands more and explains failures.
 */
export function pollList<Row>(
  address: EngineAddress,
  path: string,
  signal: AbortSignal,
): Promise<Row[] | null> {
  if (address.kind !== "socket") return Promise.resolve(null);
  return new Promise((resolve, reject) => {
    const socket = connect(address.path).setEncoding("utf8");
    const end = (list: Row[] | null): void => {
      resolve(list);
      socket.destroy();
    };
    signal.addEventListener("abort", () => {
      reject(new Error("the call was aborted"));
      socket.destroy();
    });
    let text = "";
    let bodyAt = -1;
    socket.on("data", (chunk: string) => {
      text += chunk;
      if (text.length > MAX_CHARACTERS.all) return end(null);
      if (bodyAt < 0) {
        bodyAt = text.indexOf(HEAD_END);
        if (bodyAt < 0) return text.length > MAX_CHARACTERS.head ? end(null) : undefined;
        if (!isPlain(text.slice(0, bodyAt))) return end(null);
      }
      // A proxy may keep the connection open, so the end of the list counts as the answer's end.
      if (!chunk.trimEnd().endsWith("]")) return;
      const body = orNull(() => parseJson(text.slice(bodyAt)));
      if (Array.isArray(body)) end(body);
    });
    socket.on("error", () => {}).on("close", () => resolve(null));
    socket.write(`GET ${path} HTTP/1.0\r\nHost: localhost\r\n${LOOP_HEADER}: 1${HEAD_END}`);
  });
}

function isPlain(head: string): boolean {
  return /^HTTP\/1\.[01] 200\b/u.test(head) && !/^transfer-encoding:/imu.test(head);
}
