import { readdir, readFile } from "node:fs/promises";
import { extname, join } from "node:path";
import { outputOf } from "../../io/programs.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { pageSource } from "../../runtime/installation.ts";
import { withTemporaryFolder } from "../temporary-folder.ts";

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".svg": "image/svg+xml",
};

/** By name. No request names a path on the disk, and an upgrade may replace the files meanwhile. */
export type PageFiles = ReadonlyMap<string, { readonly type: string; readonly bytes: Uint8Array }>;

/** Reads the files of the page. A checkout builds them first. Throws OrchError. */
export async function pageFiles(): Promise<PageFiles> {
  const source = pageSource();
  try {
    if ("folder" in source) return await read(source.folder);
    return await withTemporaryFolder(async (folder) => {
      await outputOf(process.execPath, [source.builder, folder]);
      return read(folder);
    });
  } catch (error) {
    const hint = "folder" in source ? "Install orch again." : "Run `npm ci` in the checkout.";
    throw new OrchError(fault("invalid", `Cannot load the page: ${messageOf(error)}`, hint), error);
  }
}

async function read(folder: string): Promise<PageFiles> {
  const files = (await readdir(folder)).map(async (name) => {
    const type = TYPES[extname(name)] ?? "application/octet-stream";
    return [name, { type, bytes: await readFile(join(folder, name)) }] as const;
  });
  return new Map(await Promise.all(files));
}
