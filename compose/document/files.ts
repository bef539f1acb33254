import { decodeText } from "./encoding.ts";
import { MAX_FILE_BYTES } from "./limits.ts";
import type { Reading } from "./problem.ts";

/** The loader's access to the machine that has the Compose files. */
export interface Files {
  /** The home folder of the user, which `~` stands for. */
  readonly home: string;
  read(path: string, maxBytes: number): FileContent;
  /** Returns the name of a file for messages, such as `conf/app.env`. */
  nameOf(path: string): string;
}

export type FileContent =
  | { readonly kind: "file"; readonly bytes: Uint8Array }
  | { readonly kind: "missing" }
  /** `reason` says why the file cannot be read, such as "this is a folder". */
  | { readonly kind: "unreadable"; readonly reason: string };

/** For a Compose file that came through the API, without the files beside it. */
export const NO_FILES: Files = {
  home: "/",
  read: () => ({
    kind: "unreadable",
    reason: "a node cannot read the files beside the Compose file",
  }),
  nameOf: (path) => path,
};

export type FileProblem = {
  readonly kind: "missing" | "unreadable";
  readonly message: string;
  readonly hint: string;
};

/** Reads a file. On failure, returns a problem with the reason. */
export function readBytes(
  files: Files,
  path: string,
  maxBytes: number,
): Extract<FileContent, { kind: "file" }> | FileProblem {
  const content = files.read(path, maxBytes);
  const name = files.nameOf(path);
  if (content.kind === "missing") {
    const hint = name.includes("\\") ? "A backslash separates no folders on Linux. Write /." : "";
    return { kind: "missing", message: `the file ${name} does not exist`, hint };
  }
  if (content.kind === "unreadable") {
    const hint = files === NO_FILES ? "Send the file with `orch run`, which reads them." : "";
    return { kind: "unreadable", message: `cannot read ${name}: ${content.reason}`, hint };
  }
  if (content.bytes.length <= maxBytes) return content;
  const message = `the file ${name} is larger than ${String(maxBytes)} bytes`;
  return { kind: "unreadable", message, hint: "Split it into several files." };
}

/** Reads a text file. On failure, returns a problem with the reason. */
export function readText(
  files: Files,
  path: string,
  maxBytes: number,
): { readonly kind: "text"; readonly text: string } | FileProblem {
  const content = readBytes(files, path, maxBytes);
  if (content.kind !== "file") return content;
  const what = `the file ${files.nameOf(path)}`;
  const decoded = decodeText(content.bytes);
  if (decoded === null) return notText(what);
  const [line] = decoded.guessedLines;
  return line === undefined
    ? { kind: "text", text: decoded.text }
    : notText(`line ${String(line)} of ${what}`);
}

/** Decodes UTF-8 or UTF-16. Other bytes are replaced, because releases accept them on stdin. */
export function textOfStdin(bytes: Uint8Array, reading: Reading): string {
  const decoded = decodeText(bytes);
  if (decoded?.guessedLines.length === 0) return decoded.text;
  const at = { file: "stdin", line: decoded?.guessedLines[0] ?? 1, column: 1 };
  reading.warnings.add("", at, "this is not UTF-8, so some characters are lost", UTF8_HINT);
  return new TextDecoder().decode(bytes);
}

/** Like `readText`, but also accepts Windows-1252. Warns if that is more than a comment. */
export function readEnvText(
  files: Files,
  path: string,
  reading: Reading,
): { readonly kind: "text"; readonly text: string } | FileProblem {
  const content = readBytes(files, path, MAX_FILE_BYTES);
  if (content.kind !== "file") return content;
  const file = files.nameOf(path);
  const decoded = decodeText(content.bytes);
  if (decoded === null) return notText(`the file ${file}`);
  // In a file with line feeds, a lone carriage return is part of a value, as in Docker Compose.
  const text = decoded.text.includes("\n") ? decoded.text : decoded.text.replaceAll("\r", "\n");
  const lines = decoded.text.split("\n");
  const line = decoded.guessedLines.find((each) => !COMMENT.test(lines[each - 1] ?? ""));
  if (line !== undefined) {
    const message = "this line is not UTF-8, so it is read as Windows-1252";
    reading.warnings.add("", { file, line, column: 1 }, message, UTF8_HINT);
  }
  return { kind: "text", text };
}

const COMMENT = /^\s*#[^\r]*\r?$/;
const UTF8_HINT = "Save it as UTF-8.";

function notText(what: string): FileProblem {
  return { kind: "unreadable", message: `${what} is not a text in UTF-8`, hint: UTF8_HINT };
}
