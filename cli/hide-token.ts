import { existsSync, readdirSync, readFileSync, readSync, statSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { isatty } from "node:tty";
import { ERRORS, type Fault, fault, faultOf, messageOf, OrchError } from "../lib/errors.ts";
import { decodeText } from "../lib/typed-text.ts";
import { replaceProcess } from "./become-node.ts";
import { note, printFault } from "./output/output.ts";
import { passwordIn } from "./password.ts";

const TOKEN_FLAG = /^--token(-file)?(?:=(.*))?$/s;
const LOOK_MS = 20;

interface Split {
  /** The command line without `--token` and `--token-file`. */
  readonly rest: readonly string[];
  /** The last `--token` or `--token-file` on the command line; null if there is neither. */
  readonly source: { readonly kind: "token" | "file"; readonly value: string } | null;
}

/** Removes `--token` and `--token-file` from a command line. Words after `--` stay as they are. */
export function splitToken(words: readonly string[]): Split {
  const rest: string[] = [];
  let source: Split["source"] = null;
  const end = words.includes("--") ? words.indexOf("--") : words.length;
  for (let at = 0; at < end; at += 1) {
    const word = words[at] ?? "";
    const [flag, file, inline] = TOKEN_FLAG.exec(word) ?? [];
    const value = inline ?? (at + 1 < end ? words[at + 1] : undefined);
    if (flag === undefined || value === undefined) {
      rest.push(word);
      continue;
    }
    source = { kind: file === undefined ? "token" : "file", value };
    if (inline === undefined) at += 1;
  }
  return { rest: [...rest, ...words.slice(end)], source };
}

/**
 * If the command line has a token, restarts this program under the same pid with the token in an
 * environment variable. Every user of the machine can read the arguments of a process, but only its
 * owner can read its environment. Returns only if there is no token.
 */
export async function hideToken(words: readonly string[]): Promise<void> {
  const { rest, source } = splitToken(words);
  if (source === null) return;
  const isJoin = words.some(
    (word, at) => word === "node" && ["join", "rejoin"].includes(words[at + 1] ?? ""),
  );
  let token: string;
  try {
    token = await readToken(source);
  } catch (error) {
    exitWith(unreadable(source, error), words);
  }
  const isArgument = source.kind === "token" && source.value !== "-";
  const isTerse = rest.some((word) => ["--json", "--quiet", "-q"].includes(word));
  // A script whose secret is missing would otherwise act as an admin, and nobody would notice.
  if (token.trim() === "" && !isJoin)
    note(
      `Warning: ${source.kind === "file" ? `The file ${source.value}` : "--token"} is empty, so it is ignored. Without a token, ssh and the socket give an admin's rights.`,
    );
  else if (isArgument && !isTerse && hasOtherUsers())
    note(
      "Warning: Other users of this machine could read the token for a moment, because it is an argument. Use `--token -` or --token-file instead.",
    );
  const variable = isJoin ? "ORCH_JOIN_TOKEN" : "ORCH_TOKEN";
  replaceProcess([process.argv[1] ?? "", ...rest], { ...process.env, [variable]: token });
}

async function readToken({ kind, value }: NonNullable<Split["source"]>): Promise<string> {
  if (kind === "file") return passwordIn(decodeText(readFileSync(value)), value);
  if (value !== "-") return value;
  if (!isatty(0)) return passwordIn(await readLine(), "-");
  const { askToken } = await import("../runtime/local/prompt.ts");
  return askToken("Token: ");
}

/**
 * Whether another user has a process on this machine, and so could read the arguments of this
 * process. Root does not count, because it can also read the environment of each process.
 */
function hasOtherUsers(): boolean {
  const known = [0, process.getuid?.() ?? 0];
  const pids = existsSync("/proc") ? readdirSync("/proc").filter((name) => /^\d+$/.test(name)) : [];
  return pids.some((pid) => {
    const owner = statSync(`/proc/${pid}`, { throwIfNoEntry: false })?.uid ?? 0;
    return !known.includes(owner);
  });
}

/** Reads one line of stdin, byte by byte, so that the rest stays there for the command. */
async function readLine(): Promise<string> {
  const byte = Buffer.alloc(1);
  const line: number[] = [];
  const text = (): string => decodeText(Uint8Array.from(line));
  for (;;) {
    try {
      if (readSync(0, byte) === 0) return text();
      line.push(byte.readUInt8());
      // In UTF-16, a line feed may end with a zero byte.
      if ([0x0a, 0].includes(byte.readUInt8()) && text().endsWith("\n")) return text();
    } catch (error) {
      // A non-blocking pipe is still empty, for example because ssh is fetching the token.
      if (!(error instanceof Error && "code" in error && error.code === "EAGAIN")) throw error;
      await delay(LOOK_MS);
    }
  }
}

function unreadable({ kind, value }: NonNullable<Split["source"]>, error: unknown): Fault {
  if (error instanceof OrchError) return faultOf(error);
  const from = kind === "file" ? value : "stdin";
  const hint =
    "Give a file that contains only the token, or use `--token -` and send the token to stdin.";
  return fault("usage", `Cannot read the token from ${from}: ${messageOf(error)}`, hint);
}

function exitWith(reason: Fault, words: readonly string[]): never {
  printFault(reason, words.includes("--json"));
  process.exit(ERRORS[reason.code].exit);
}
