import { decodeText } from "../../lib/typed-text.ts";
import { MAX_FILE_BYTES } from "./limits.ts";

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

/** Reads a file with `decodeText`. On failure, returns a problem with the reason. */
export function readText(
  files: Files,
  path: string,
  maxBytes: number,
): { readonly kind: "text"; readonly text: string } | FileProblem {
  const content = readBytes(files, path, maxBytes);
  return content.kind === "file" ? { kind: "text", text: decodeText(content.bytes) } : content;
}

/** Like `readText`, but the lines of the result end with line feeds. */
export function readEnvText(files: Files, path: string): ReturnType<typeof readText> {
  const read = readText(files, path, MAX_FILE_BYTES);
  // In a file with line feeds, a lone carriage return is part of a value, as in Docker Compose.
  if (read.kind !== "text" || read.text.includes("\n")) return read;
  return { kind: "text", text: read.text.replaceAll("\r", "\n") };
}
