import { HAS_STRAY, STRAY, STRAY_HINT } from "../../lib/typed-text.ts";

/* Reads the secret of a route's `password`. No message quotes it. See decision 0114. */

export const MAX_LOGINS = 100;
/** HAProxy serves nobody on the thread that checks a hash. At this cost, that takes about 60 ms. */
export const MAX_BCRYPT_COST = 10;
/** HAProxy computes each hash whenever it starts. The unit is a hash of the highest cost. */
export const MAX_BCRYPT_WORK = { secret: 20, cluster: 60 } as const;
export const LESS_BCRYPT: string =
  "Use a lower cost, as with `htpasswd -nB -C 5 USER`, or write `USER:PASSWORD`.";

/** Such a name enters HAProxy's configuration, so it must need no quotes. */
export const BCRYPT_USER: RegExp = /^\w[\w.@+-]{0,99}$/;
export const BCRYPT_HASH: RegExp = /^\$2[aby]\$(?:0[4-9]|10)\$[./A-Za-z\d]{53}$/;

export interface Login {
  readonly user: string;
  /** `sha1` is in base64. */
  readonly kind: "plain" | "sha1" | "bcrypt";
  readonly value: string;
}

export interface BadLogins {
  /** Continues a sentence about the secret. */
  readonly message: string;
  readonly hint: string;
}

const FORMS = "Write one `USER:PASSWORD` in each line, or the line of `htpasswd -nB USER`.";

/** One bad line spoils all, because a user who is missing would not know why. */
export function parseLogins(text: string): readonly Login[] | BadLogins {
  const logins: Login[] = [];
  for (const [at, line] of loginLines(text)) {
    if (line.includes(STRAY))
      return { message: `${HAS_STRAY} in line ${at + 1}`, hint: STRAY_HINT };
    const login = parseLine(line);
    if ("message" in login) return { ...login, message: `has ${login.message} in line ${at + 1}` };
    if (logins.some(({ user }) => user === login.user))
      return { message: `repeats a user in line ${at + 1}`, hint: "Keep one line for each user." };
    if (logins.push(login) > MAX_LOGINS)
      return { message: `has more than ${MAX_LOGINS} logins`, hint: "Let the service check them." };
  }
  const hashes = logins.flatMap(({ kind, value }) => (kind === "bcrypt" ? value : []));
  if (bcryptWork(hashes) > MAX_BCRYPT_WORK.secret) {
    const message = `has too many bcrypt hashes: the limit is ${MAX_BCRYPT_WORK.secret} of cost ${MAX_BCRYPT_COST}`;
    return { message, hint: LESS_BCRYPT };
  }
  return logins.length > 0 ? logins : { message: "has no login", hint: FORMS };
}

/** What has a meaning in other files, but is a part of the password here. */
const FOREIGN_SYNTAX: readonly (readonly [pattern: RegExp, what: string, hint: string])[] = [
  [/^["'“„‘].*["'”“’]$/, "quotes", "Remove them, unless the user is to type them."],
  [/\s#/, "what looks like a comment", "Put a comment on a line of its own."],
  [/[\s,;][\p{L}\w.@+-]+:./u, "what looks like a second login", "Write one login in each line."],
];

/** Finds valid passwords that are probably not what their author has meant. */
export function loginWarnings(text: string): readonly BadLogins[] {
  return loginLines(text).flatMap(([at, line]) => {
    const password = line.slice(line.indexOf(":") + 1);
    return FOREIGN_SYNTAX.filter(([pattern]) => pattern.test(password)).map(([, what, hint]) => ({
      message: `has ${what} as a part of the password in line ${at + 1}`,
      hint,
    }));
  });
}

function loginLines(text: string): readonly (readonly [index: number, line: string])[] {
  const lines = text.split(/\r\n?|\n/).map((line) => line.trim());
  return [...lines.entries()].filter(([, line]) => line !== "" && !line.startsWith("#"));
}

export function bcryptCost(hash: string): number {
  return Number(hash.slice(4, 6));
}

/** In the unit of `MAX_BCRYPT_WORK`. */
export function bcryptWork(hashes: readonly string[]): number {
  return hashes.reduce((sum, hash) => sum + (1 << bcryptCost(hash)) / (1 << MAX_BCRYPT_COST), 0);
}

function parseLine(line: string): Login | BadLogins {
  if (/\p{Cc}/u.test(line)) return { message: "a character that is not printable", hint: FORMS };
  const [, user, value] = /^([^:]+):(.+)$/.exec(line) ?? [];
  if (user === undefined || value === undefined)
    return { message: "no user with a password", hint: FORMS };
  if (/^["']|\s$/.test(user) || /^\s/.test(value))
    return { message: "quotes, or a space beside the colon,", hint: FORMS };
  // Otherwise a hash that orch cannot check would itself be the password.
  if (/:[\da-f]{32}$/i.test(value)) return { message: "a hash of htdigest", hint: FORMS };
  if (!/^(?:\$+[\w-]+[$,]|\{[A-Z][\w.-]*\})/.test(value)) return { user, kind: "plain", value };
  if (/^\{SHA\}[\w+/]{27}=$/.test(value)) return { user, kind: "sha1", value: value.slice(5) };
  if (!BCRYPT_HASH.test(value)) return whyUnusable(value);
  if (BCRYPT_USER.test(user)) return { user, kind: "bcrypt", value };
  const hint = "With bcrypt, a name has only letters, digits and . _ @ + -.";
  return { message: "an unusual user name", hint };
}

function whyUnusable(hash: string): BadLogins {
  if (/^\$+apr1\$/.test(hash))
    return { message: "an MD5 hash (apr1), which HAProxy cannot check,", hint: FORMS };
  if (hash.startsWith("$$"))
    return { message: "doubled dollar signs", hint: "Only a Compose file needs $$. Write $." };
  if (Number(/^\$2[aby]\$(\d\d)\$/.exec(hash)?.[1]) > MAX_BCRYPT_COST) {
    const hint = `Use \`htpasswd -nB -C ${MAX_BCRYPT_COST} USER\`, or write \`USER:PASSWORD\`.`;
    return { message: "a bcrypt hash that is too slow for a proxy", hint };
  }
  return { message: "something other than one whole bcrypt or SHA-1 hash", hint: FORMS };
}
