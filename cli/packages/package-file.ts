import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";
import { gunzip, zstdDecompress } from "node:zlib";
import { extract } from "tar-stream";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { usageError } from "../errors.ts";

export type Architecture = "amd64" | "arm64";

/** A file that `npm run package` has written. */
export interface PackageFile {
  readonly path: string;
  readonly kind: "deb" | "archive";
  /** As a node reports it, such as `0.2.0+abc1234`. */
  readonly version: string;
  /** See `Build`. Null before 0.4.0. */
  readonly sourceTime: string | null;
  readonly architecture: Architecture;
  readonly sha256: string;
  readonly sizeBytes: number;
}

/** Several times the size of orch. The whole package is unpacked in memory. */
const LIMIT = { maxOutputLength: 2 ** 30, chunkSize: 2 ** 20 };
export const DEB_MAGIC = "!<arch>\n";
/** By the field `e_machine` of an ELF program. */
const MACHINES: Readonly<Record<number, Architecture>> = { 62: "amd64", 183: "arm64" };

/**
 * Says what a Debian package or an archive of orch contains. It trusts no file name, needs no other
 * program, and checks the compression's checksum. Throws OrchError usage if the file cannot be
 * read, and invalid if it is damaged or something else.
 */
export async function readPackage(path: string): Promise<PackageFile> {
  const bytes = await readFile(path).catch((error: unknown) => {
    throw usageError(`Cannot read the package ${path}: ${messageOf(error)}`, "", error);
  });
  const kind = bytes.toString("latin1", 0, DEB_MAGIC.length) === DEB_MAGIC ? "deb" : "archive";
  try {
    const tar = await (kind === "deb"
      ? promisify(zstdDecompress)(dataOfDeb(bytes), LIMIT)
      : promisify(gunzip)(bytes, LIMIT));
    const file = await filesInTar(tar);
    const program = file("/dist/bundle/cli.mjs").toString("latin1");
    const [, release, build] = /"release": "([\w.-]+)",\s*"id": "([\w.]+)"/.exec(program) ?? [];
    const architecture = MACHINES[file("/libexec/node").readUInt16LE(18)];
    if (release === undefined || architecture === undefined)
      throw new Error("it names no version or no known architecture");
    const sha256 = createHash("sha256").update(bytes).digest("hex");
    const sourceTime = /"sourceTime": "([^"]+)"/.exec(program)?.[1] ?? null;
    const age = { version: `${release}+${build}`, sourceTime };
    return { path, kind, ...age, architecture, sha256, sizeBytes: bytes.length };
  } catch (error) {
    const message = `${path} is damaged, or is not an orch package: ${messageOf(error)}`;
    const hint = "Copy it again, or make a .deb or a .tar.gz with `npm run package` in a checkout.";
    throw new OrchError(fault("invalid", message, hint, { path }), error);
  }
}

/** A Debian package is an `ar` file. Each member has a header of 60 bytes, and an even length. */
function dataOfDeb(deb: Buffer): Buffer {
  for (let at = DEB_MAGIC.length; at + 60 <= deb.length;) {
    const size = Number(deb.toString("latin1", at + 48, at + 58));
    if (!(size >= 0 && at + 60 + size <= deb.length)) throw new Error("its end is missing");
    if (deb.toString("latin1", at, at + 16).startsWith("data.tar.zst"))
      return deb.subarray(at + 60, at + 60 + size);
    at += 60 + size + (size % 2);
  }
  throw new Error("it has no data.tar.zst");
}

/**
 * Unpacks a tar file in memory. The result returns the content of the first file whose name has
 * this ending, and throws if there is none.
 */
export async function filesInTar(tar: Buffer): Promise<(ending: string) => Buffer> {
  const files = new Map<string, Buffer>();
  const entries = extract().on("entry", ({ name }, content, next) => {
    buffer(content).then((bytes) => {
      files.set(name, bytes);
      next();
    }, next);
  });
  await pipeline([tar], entries);
  return (ending) => {
    for (const [name, bytes] of files) if (name.endsWith(ending)) return bytes;
    throw new Error(`it has no ${ending.replace(/^\//, "")}`);
  };
}
