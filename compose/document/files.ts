import { decodeText } from "../../lib/typed-text.ts";
import { MAX_FILE_BYTES } from "./limits.ts";

/** The loader's access to the machine that has the Compose files. */
export interface Files {
  /** The home folder of the user, which `~` stands for. */
  readonly home: string;
  read(path: string, maxBytes: number): FileContent;
  /** Returns the name of a file for messages, such as `conf/app.env`. */
  nameOf(path: string): string;
  /** Returns what the cluster keeps for the env file at this path. */
  standIn?(path: string): StandIn | null;
  /** Hears of each Compose file and env file that was read. */
  onText?(path: string, text: string): void;
}

export interface StandIn {
  readonly values: Readonly<Record<string, string>>;
  /** Set if the values replace the file, which had this format. Otherwise they add to it. */
  readonly imported: "dotenv" | "raw" | null;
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
  if (content.kind !== "file") return content;
  const text = decodeText(content.bytes);
  files.onText?.(path, text);
  return { kind: "text", text };
}

/** Like `readText`, with the cluster's variables. The lines of the result end with line feeds. */
export function readEnvText(
  files: Files,
  path: string,
  isRaw: boolean = false,
): ReturnType<typeof readText> {
  const { values = {}, imported = null } = files.standIn?.(path) ?? {};
  if (imported !== null && isRaw !== (imported === "raw")) {
    const message = `the cluster has ${files.nameOf(path)} in another format`;
    const hint = `Import it again ${isRaw ? "with" : "without"} --raw.`;
    return { kind: "unreadable", message, hint };
  }
  const read = imported
    ? ({ kind: "text", text: "" } as const)
    : readText(files, path, MAX_FILE_BYTES);
  if (read.kind !== "text") return read;
  // In a file with line feeds, a lone carriage return is part of a value, as in Docker Compose.
  const text = read.text.includes("\n") ? read.text : read.text.replaceAll("\r", "\n");
  const lines = Object.entries(values).map(
    ([name, value]) => `\n${name}=${isRaw ? value : quoted(value)}`,
  );
  return { kind: "text", text: text + lines.join("") };
}

function quoted(value: string): string {
  const escaped = value.replaceAll(/["\\$]/g, String.raw`\$&`);
  return `"${escaped.replaceAll("\n", String.raw`\n`).replaceAll("\r", String.raw`\r`)}"`;
}
