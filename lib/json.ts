/**
 * Parses JSON from outside, such as a message of another node. Throws SyntaxError if the text is
 * not JSON, or if an object in it has the key `__proto__`. JavaScript gives this key a special
 * meaning. Schemas skip it, so its value would escape every check.
 */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  // Few texts contain the key or an escaped letter, so the search is rarely necessary.
  const isSuspect = text.includes("__proto__") || text.includes("\\u00");
  if (isSuspect && hasProtoKey(value)) throw new SyntaxError('The key "__proto__" is not allowed');
  return value;
}

/** Uses a list instead of recursion, because the value may be nested too deeply for the stack. */
function hasProtoKey(root: unknown): boolean {
  const left = [root];
  while (left.length > 0) {
    const value = left.pop();
    if (typeof value !== "object" || value === null) continue;
    if (Object.hasOwn(value, "__proto__")) return true;
    for (const inner of Object.values(value)) left.push(inner);
  }
  return false;
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function isDeeperThan(json: string, levels: number): boolean {
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < json.length && depth <= levels; at++) {
    const character = json[at];
    if (character === '"') isInString = !isInString;
    else if (isInString) at += character === "\\" ? 1 : 0;
    else if (character === "[" || character === "{") depth++;
    else if (character === "]" || character === "}") depth--;
  }
  return depth > levels;
}
