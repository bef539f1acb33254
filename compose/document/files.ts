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
  if (content.kind === "missing")
    return { kind: "missing", message: `the file ${name} does not exist`, hint: "" };
  if (content.kind === "unreadable") {
    const hint = files === NO_FILES ? "Send the file with `orch run`, which reads them." : "";
    return { kind: "unreadable", message: `cannot read ${name}: ${content.reason}`, hint };
  }
  if (content.bytes.length <= maxBytes) return content;
  const message = `the file ${name} is larger than ${String(maxBytes)} bytes`;
  return { kind: "unreadable", message, hint: "" };
}

/** Reads a text file. On failure, returns a problem with the reason. */
export function readText(
  files: Files,
  path: string,
  maxBytes: number,
): { readonly kind: "text"; readonly text: string } | FileProblem {
  const content = readBytes(files, path, maxBytes);
  if (content.kind !== "file") return content;
  const text = textOf(content.bytes);
  if (text !== null) return { kind: "text", text };
  const message = `the file ${files.nameOf(path)} is not a text in UTF-8`;
  return { kind: "unreadable", message, hint: "Save it as UTF-8." };
}

/** Returns the bytes as text, or null if they are no UTF-8 text or have NUL characters. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}
