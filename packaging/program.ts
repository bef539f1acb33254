import { createHash } from "node:crypto";
import { join } from "node:path";
import { build, type BuildOptions, type OutputChunk, type Plugin } from "rolldown";
import { assert, present } from "../lib/assert.ts";
import type { Place } from "./loader.ts";
import { sourceNamer, type SourceStart, sourceStarts } from "./source-names.ts";

/* Bundles one program. See decision 0062. */

export interface ProgramSource {
  /** The folder of `input`. */
  readonly cwd: string;
  readonly input: string;
  /** The name of its files, without their endings. */
  readonly name: string;
  /** The program sees this as ORCH_BUNDLE. */
  readonly facts: object;
}

export interface BundledProgram {
  /** The contents, by the names of the files. Node.js runs `<name>.mjs`. */
  readonly files: Readonly<Record<string, string>>;
  readonly sources: readonly string[];
}

/** Libraries try to load these compiled or optional parts, and work without them. */
const OPTIONAL = [/\.node$/, "cpu-features", "bufferutil", "utf-8-validate"];

/**
 * Libraries load these files for features that orch does not use: engines behind ssh, BuildKit's
 * sessions, parts of undici, and Fastify's own schemas, logger and test client. They would be a
 * quarter of a node.
 */
const NO_PROCESSES = join(import.meta.dirname, "../node_modules/commander/child-processes.js");
const UNUSED = new RegExp(
  `/node_modules/(${[
    "docker-modem/lib/ssh",
    "dockerode/lib/(session|buildkit)",
    "@fastify/(ajv-compiler|fast-json-stringify-compiler)/index",
    "commander/child-processes",
    "light-my-request/index",
    "undici/lib/(dispatcher/(client-h2|parser-h1)|web/fetch/(body|formdata)|web/webidl/index)",
  ].join("|")})\\.js$`,
);

const withoutUnused: Plugin = {
  name: "without-unused",
  resolveId: {
    filter: { id: /^node:child_process$/ },
    // Commander needs this only for subcommands that are programs of their own.
    handler: (_id, importer) => (importer?.includes("/commander/") ? NO_PROCESSES : null),
  },
  load: {
    filter: { id: UNUSED },
    handler: (id) => {
      const message = `The bundle leaves out ${UNUSED.exec(id)?.[1]}: see packaging/program.ts`;
      return `module.exports = () => { throw new Error(${JSON.stringify(message)}); };`;
    },
  },
};

/** Bundles a program into one file, all of which stays in memory while it runs. */
export async function bundleWhole(source: ProgramSource): Promise<BundledProgram> {
  const define = { ORCH_BUNDLE: JSON.stringify(source.facts), __dirname: "import.meta.dirname" };
  const { code, map, moduleIds } = await oneChunk(source, define);
  const file = `${source.name}.mjs`;
  const namer = sourceNamer("import.meta.url", sourceStarts(code, String(map), 1));
  return { files: { [file]: `${namer}\n${code}` }, sources: moduleIds };
}

/**
 * Bundles a program that exports `main` into a loader and a file of parts. A process reads only the
 * parts that it imports. The files that match `first`, and their imports, make one part.
 */
export async function bundleInParts(source: ProgramSource, first: RegExp): Promise<BundledProgram> {
  // As CommonJS, the parts use Node.js's modules directly. See packaging/loader.ts.
  const chunks = await chunksOf(
    source,
    { "import.meta.main": "false", "import.meta.dirname": "__dirname" },
    {
      format: "cjs",
      strict: true,
      dynamicImportInCjs: false,
      entryFileNames: "main",
      chunkFileNames: "[name]",
      codeSplitting: { groups: [{ name: "first", test: first }] },
    },
  );
  const file = `${source.name}.parts`;
  const codes = chunks.map(
    ({ code }) => `(function (module, exports, require, __dirname) {${code}\n})\n`,
  );
  const mark = `// ${createHash("sha256").update(codes.join("")).digest("hex")}\n`;
  const places: Record<string, Place> = {};
  const starts: SourceStart[] = [];
  let [offset, lines] = [mark.length, 1];
  for (const [at, { fileName, map }] of chunks.entries()) {
    const code = present(codes[at], "each part has code");
    places[`./${fileName}`] = [offset, Buffer.byteLength(code), lines];
    if (map !== null) starts.push(...sourceStarts(code, map.toString(), lines));
    offset += Buffer.byteLength(code);
    lines += code.split("\n").length - 1;
  }
  const loader = await oneChunk(
    { ...source, input: join(import.meta.dirname, "loader.ts") },
    { ORCH_PARTS: JSON.stringify({ file, mark, places }) },
  );
  // cli/packages/package-file.ts reads the facts as text.
  const program = [
    `globalThis.ORCH_BUNDLE = ${JSON.stringify(source.facts, null, 2)};`,
    sourceNamer(`import.meta.dirname + "/${file}"`, starts),
    loader.code,
  ];
  return {
    files: { [`${source.name}.mjs`]: program.join("\n"), [file]: mark + codes.join("") },
    sources: chunks.flatMap(({ moduleIds }) => moduleIds),
  };
}

async function oneChunk(source: ProgramSource, define: Defined): Promise<OutputChunk> {
  // Lazy imports stay lazy inside the one file: their code runs when they are first imported.
  const [chunk, ...others] = await chunksOf(source, define, { codeSplitting: false });
  assert(chunk !== undefined && others.length === 0, "a whole program is one file");
  return chunk;
}

type Defined = Record<string, string>;

async function chunksOf(
  { cwd, input }: ProgramSource,
  define: Defined,
  layout: BuildOptions["output"],
): Promise<OutputChunk[]> {
  const { output } = await build({
    cwd,
    input,
    platform: "node",
    external: OPTIONAL,
    plugins: [withoutUnused],
    transform: { define },
    treeshake: { moduleSideEffects: [{ external: true, sideEffects: false }] },
    // A warning, such as that of an import that was not found, must not reach a user's machine.
    onLog: (level, log, handle) => handle(level === "warn" ? "error" : level, log),
    checks: { eval: false, pluginTimings: false, ineffectiveDynamicImport: false },
    write: false,
    output: {
      ...layout,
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
  return output.filter((file) => file.type === "chunk");
}
