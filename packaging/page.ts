import { join } from "node:path";
import { build } from "vite";
import { assert } from "../lib/assert.ts";

/** Writes the files of the page into `folder`, and returns the sources that went into them. */
export async function writePage(folder: string): Promise<readonly string[]> {
  const result = await build({
    configFile: false,
    envDir: false,
    root: join(import.meta.dirname, "../web"),
    // The page's address begins with a secret.
    base: "./",
    logLevel: "warn",
    oxc: { jsx: { runtime: "automatic", importSource: "preact", development: false } },
    build: {
      outDir: folder,
      emptyOutDir: false,
      assetsDir: "",
      // The content security policy allows nothing inline.
      assetsInlineLimit: 0,
      modulePreload: false,
      reportCompressedSize: false,
    },
  });
  assert("output" in result, "the page is built once");
  return result.output.flatMap((file) => (file.type === "chunk" ? file.moduleIds : []));
}

if (import.meta.main) await writePage(process.argv[2] ?? "../dist/page");
