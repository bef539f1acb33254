import { spawnSync } from "node:child_process";
import { mkdirSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { build as rolldown } from "rolldown";
import { assert } from "../lib/assert.ts";
import {
  type Build,
  BUNDLE_FOLDER,
  PAGE_FOLDER,
  PROGRAMS,
  releaseNumber,
  sourceDigest,
} from "../runtime/installation.ts";
import { licenceText } from "./licences.ts";
import { writePage } from "./page.ts";
import { withSourceNames } from "./source-names.ts";

export const CHECKOUT = join(import.meta.dirname, "..");
export const LICENCES_FILE = "THIRD-PARTY-LICENSES.txt";

/** Libraries try to load these compiled or optional parts, and work without them. */
const OPTIONAL = [/\.node$/, "cpu-features", "bufferutil", "utf-8-validate"];

/**
 * Writes the bundle of this checkout into the installation `root`: one file for each program, the
 * page, and the licences of the libraries in them. See decision 0062.
 */
export async function writeBundle(root: string): Promise<Build> {
  const build = describeBuild();
  const folder = join(root, BUNDLE_FOLDER);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const modules: string[] = [];
  for (const [program, input] of Object.entries(PROGRAMS)) {
    const { code, sources } = await bundleProgram(CHECKOUT, input, { build, program });
    writeFileSync(join(folder, `${program}.mjs`), code);
    modules.push(...sources);
  }
  modules.push(...(await writePage(join(root, PAGE_FOLDER))));
  writeFileSync(join(folder, LICENCES_FILE), licenceText(modules));
  return build;
}

/** Bundles the program `input` in the folder `cwd`. It sees `facts` as the constant ORCH_BUNDLE. */
export async function bundleProgram(
  cwd: string,
  input: string,
  facts: object,
): Promise<{ readonly code: string; readonly sources: readonly string[] }> {
  const { output } = await rolldown({
    cwd,
    input,
    platform: "node",
    external: OPTIONAL,
    transform: {
      define: { ORCH_BUNDLE: JSON.stringify(facts), __dirname: "import.meta.dirname" },
    },
    // A warning, such as that of an import that was not found, must not reach a user's machine.
    onLog: (level, log, handle) => handle(level === "warn" ? "error" : level, log),
    checks: { eval: false, pluginTimings: false },
    write: false,
    output: {
      format: "esm",
      // Lazy imports stay lazy inside the one file: their code runs when they are first imported.
      codeSplitting: false,
      keepNames: true,
      comments: false,
      // V8 keeps the source in memory, with two bytes for each character unless all are Latin.
      minify: {
        compress: false,
        mangle: false,
        codegen: { removeWhitespace: false, asciiOnly: true },
      },
      dir: cwd,
      sourcemap: "hidden",
      sourcemapExcludeSources: true,
    },
  });
  const [{ code, map, moduleIds }, ...others] = output;
  assert(map !== null && others.every(({ type }) => type === "asset"), "a program is one file");
  return { code: withSourceNames(code, map.toString()), sources: moduleIds };
}

/** A build is named after its commit. If that is not all of its source, a hash is added. */
function describeBuild(): Build {
  const isRepository = git("rev-parse", "--show-toplevel") === realpathSync(CHECKOUT);
  const commit = isRepository ? git("rev-parse", "HEAD") : null;
  const isCommitted = commit !== null && git("status", "--porcelain") === "";
  const name = commit?.slice(0, 7) ?? "src";
  const id = isCommitted ? name : `${name}.${sourceDigest(CHECKOUT)}`;
  return { release: releaseNumber(), id, commit };
}

/** The output of a git command in this checkout. Null if it fails, or if git is not installed. */
export function git(...words: readonly string[]): string | null {
  const { status, stdout } = spawnSync("git", words, { cwd: CHECKOUT, encoding: "utf8" });
  return status === 0 ? stdout.trim() : null;
}

if (import.meta.main) await writeBundle(process.argv[2] ?? CHECKOUT);
