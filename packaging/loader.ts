import type { Script } from "node:vm";

/*
 * The start of a program that has parts. It opens the file with all parts at once, and reads each
 * when it is first imported. So an upgrade that replaces the file does not disturb it (0062).
 */

/** Where a part is in the file. */
export type Place = readonly [offset: number, bytes: number, linesBefore: number];

/** packaging/program.ts defines this. */
declare const ORCH_PARTS: {
  readonly file: string;
  /** The first line of the file, which differs between builds. */
  readonly mark: string;
  readonly places: Readonly<Record<string, Place>>;
};

// An `import` would also load everything that these modules export lazily.
const fs = process.getBuiltinModule("node:fs");
const vm = process.getBuiltinModule("node:vm");
const { crc32 } = process.getBuiltinModule("node:zlib");
const { createRequire, getCompileCacheDir } = process.getBuiltinModule("node:module");

const CHECKSUM_DIGITS = 10;

const { file, mark, places } = ORCH_PARTS;
const filename = `${import.meta.dirname}/${file}`;
const descriptor = fs.openSync(filename, "r");
const cacheFolder = getCompileCacheDir();
const modules = new Map<string, { exports: object }>();
const scripts = new Map<string, Script>();
let isCacheComplete = true;

function read(offset: number, bytes: number): string {
  const buffer = Buffer.allocUnsafe(bytes);
  return buffer.toString("utf8", 0, fs.readSync(descriptor, buffer, 0, bytes, offset));
}

function load(name: string): object {
  const place = places[name];
  if (place === undefined)
    return process.getBuiltinModule(name) ?? createRequire(import.meta.url)(name);
  const known = modules.get(name);
  if (known !== undefined) return known.exports;
  if (read(0, mark.length) !== mark)
    throw new Error(`${filename} belongs to another build: start orch again, or install it again`);
  const [offset, bytes, lineOffset] = place;
  const cachedData = readCache(name);
  const script = new vm.Script(read(offset, bytes), { filename, lineOffset, cachedData });
  isCacheComplete &&= script.cachedDataRejected === false;
  scripts.set(name, script);
  const module = { exports: {} };
  modules.set(name, module);
  try {
    script.runInThisContext()(module, module.exports, load, import.meta.dirname);
  } catch (error) {
    modules.delete(name);
    throw error;
  }
  return module.exports;
}

function cachePath(name: string): string {
  return `${cacheFolder}/${file}-${name.slice("./".length)}`;
}

/** V8 compares only the length of the source, and would crash on damaged code. */
function stampOf(code: Buffer): string {
  return mark + String(crc32(code)).padStart(CHECKSUM_DIGITS);
}

function readCache(name: string): Buffer | undefined {
  if (cacheFolder === undefined) return undefined;
  try {
    const data = fs.readFileSync(cachePath(name));
    const at = mark.length + CHECKSUM_DIGITS;
    const code = data.subarray(at);
    return data.toString("utf8", 0, at) === stampOf(code) ? code : undefined;
  } catch {
    return undefined;
  }
}

/** Node.js's own cache has only the top level of a file. This has all functions that have run. */
async function writeCache(name: string, script: Script): Promise<void> {
  // Containers that share the folder may also have the same pid.
  const draft = `${cachePath(name)}.${Math.random()}`;
  try {
    const code = script.createCachedData();
    await fs.promises.writeFile(draft, [stampOf(code), code]);
    await fs.promises.rename(draft, cachePath(name));
  } catch {
    // Without a cache, the next start is only slower.
    await fs.promises.rm(draft, { force: true }).catch(() => undefined);
  }
}

await Reflect.get(load("./main"), "main")();
if (cacheFolder !== undefined && !isCacheComplete)
  await Promise.all([...scripts].map(([name, script]) => writeCache(name, script)));
