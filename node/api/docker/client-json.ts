import { parseJson } from "../../../lib/json.ts";

const MAX_DEPTH = 100;
const MAX_VALUES = 20_000;

/**
 * Like `parseJson`, but also throws SyntaxError for a text with very many or very deep values. To
 * parse and check those would keep the node from Raft's heartbeats for seconds.
 */
export function parseClientJson(text: string): unknown {
  let [depth, values, isQuoted] = [0, 0, false];
  for (let at = 0; at < text.length; at++) {
    const letter = text[at];
    if (letter === "\\") at++;
    else if (letter === '"') isQuoted = !isQuoted;
    if (isQuoted) continue;
    const opens = letter === "[" || letter === "{";
    if (letter === "]" || letter === "}") depth--;
    if (opens && ++depth > MAX_DEPTH) throw new SyntaxError(`it has more than ${MAX_DEPTH} levels`);
    if ((opens || letter === ",") && ++values > MAX_VALUES)
      throw new SyntaxError(`it has more than ${MAX_VALUES} values`);
  }
  return parseJson(text);
}
