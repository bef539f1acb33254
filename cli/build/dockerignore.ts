import { posix } from "node:path";

/* Reads .dockerignore. Where Docker's builders disagree about a path, it is not ignored. */

export interface IgnoreRule {
  /** Whether the line begins with `!`. */
  readonly isException: boolean;
  readonly pattern: string;
  readonly expression: RegExp;
}

const TOKEN = /\*\*\/?|\[(?:0-9|a-[f-z]|A-[F-Z]|[\w.])+\]|./gsu;

/** Returns null if a line has a form that is not known here. */
export function ignoreRules(text: string): readonly IgnoreRule[] | null {
  const rules: IgnoreRule[] = [];
  for (const raw of text.replace(/^\uFEFF/, "").split("\n")) {
    const line = raw.trim();
    if (raw.startsWith("#") || line === "") continue;
    const isException = line.startsWith("!");
    const pattern = posix.normalize(line.replace(/^!\s*/, "")).replaceAll(/^\/|\/$/g, "");
    const expression = expressionOf(pattern);
    if (expression === null) return null;
    rules.push({ isException, pattern, expression });
  }
  return rules;
}

function expressionOf(pattern: string): RegExp | null {
  const tokens = pattern.match(TOKEN) ?? [];
  if (pattern.startsWith("!") || tokens.some((token) => /^[[\]\\^]$/.test(token))) return null;
  const isPlain = !/[*?[]/.test(pattern.slice(2));
  const parts = tokens.map((token, index) => {
    // Docker reads `**.log` as a suffix, and every other `**` as whole folders.
    if (token === "**" && (index === tokens.length - 1 || (index === 0 && isPlain))) return ".*";
    if (token.startsWith("**")) return "(?:.*/)?";
    if (token === "*" || token === "?") return token === "*" ? "[^/]*" : "[^/]";
    return token.startsWith("[") ? token : token.replace(/[.+(){}|$]/, String.raw`\$&`);
  });
  return new RegExp(`^${parts.join("")}$`, "u");
}

/** A rule that matches a folder also matches all that is in it, and the last rule counts. */
export function isIgnored(rules: readonly IgnoreRule[], path: string): boolean {
  const names = path.split("/");
  const levels = names.map((_, index) => names.slice(0, index + 1).join("/"));
  let [ignoredAt, exceptedAt] = [-1, -1];
  for (const { isException, expression } of rules) {
    const depth = levels.findLastIndex((level) => expression.test(level));
    if (depth === -1) continue;
    if (isException) [ignoredAt, exceptedAt] = [-1, Math.max(exceptedAt, depth)];
    // Builders may let an earlier exception win over a rule that matches only a folder above it.
    else if (depth >= exceptedAt) ignoredAt = depth;
  }
  return ignoredAt !== -1;
}

/** Whether an exception may match something within this folder. */
export function mayHaveException(rules: readonly IgnoreRule[], folder: string): boolean {
  return rules.some(({ isException, pattern }) => {
    const [start = ""] = pattern.split(/[*?[]/, 1);
    return isException && (start.startsWith(`${folder}/`) || `${folder}/`.startsWith(start));
  });
}
