/*
 * A program may read `/%61dmin`, `/Admin` or `/admin;x` as `/admin`, while HAProxy gives them to
 * the route `/`. So in a domain with a guard, HAProxy also looks up the plainest reading of each
 * path. The task still gets the path as it was sent.
 */

/** POSIX expressions and their replacements, in this order. JavaScript reads them the same way. */
const STEPS: readonly (readonly [pattern: string, replacement: string])[] = [
  ["[?#].*", "/"],
  [";[^/]*", ""],
  // Windows drops the dots and spaces at the end of a name.
  ["[. ]*/[/ ]*", "/"],
  ["//+", "/"],
];

/** Paths of which no single reading is safe. The first list is about the path as it was sent. */
const CROOKED = {
  // A parser of URLs takes what follows two slashes for a host.
  sent: ["^/[/\\\\]", "^[^/]", "%(25)*00", ";[^/;]*(%2f|%5c|%25|[\\\\])"],
  // A long run would also make `STEPS` slow.
  decoded: ["/ *[.][.]+[ /;?#]", "[. ]{32}"],
} as const;

/** The reading of a route's path, with a final slash. Each character is one byte. */
export function plainPath(path: string): string {
  const decoded = decode(decode(`${path}/`))
    .replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())
    .replaceAll("\\", "/")
    .replaceAll(/[^ -~\u0080-\u00FF]/g, "");
  return STEPS.reduce((text, [from, to]) => text.replaceAll(new RegExp(from, "g"), to), decoded);
}

function decode(text: string): string {
  return text.replaceAll(/%[\da-f]{2}|%/gi, (escape) =>
    escape === "%" ? "_" : String.fromCodePoint(Number.parseInt(escape.slice(1), 16)),
  );
}

/** Sets `txn.plain` to the request's `plainPath` if `condition` holds, unless it is crooked. */
export function plainPathRules(condition: string): string {
  // `url_dec` fails at a percent sign that begins no escape, as in the second round for `/100%25`.
  const stray = String.raw`regsub("%([^0-9a-f%]|[0-9a-f][^0-9a-f%])","_\1",gi)`;
  const decoded = String.raw`var(txn.path),concat(/),${stray},url_dec,${stray},url_dec,lower,regsub("[\\\\]",/,g),regsub("[[:cntrl:]]+","",g)`;
  const steps = STEPS.map(([from, to]) => `regsub("${from}","${to}",g)`).join(",");
  return `acl ambiguous var(txn.path) -m reg -i ${quoted(CROOKED.sent)}
      http-request set-var(txn.decoded) '${decoded}' if ${condition} { var(txn.path) -m found } !ambiguous
      http-request set-var(txn.plain) 'var(txn.decoded),${steps}' if ${condition} !{ var(txn.decoded) -m reg ${quoted(CROOKED.decoded)} }`;
}

function quoted(patterns: readonly string[]): string {
  return patterns.map((pattern) => `'${pattern}'`).join(" ");
}
