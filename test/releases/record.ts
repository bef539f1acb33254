import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { releaseFolder } from "../fixtures/releases.ts";
import type { SimOptions } from "../sim/options.ts";
import { recordFolders } from "./record-folders.ts";
import { type Content, type History, type Recorded, releaseOf, releasePath } from "./recorded.ts";
import { ReleasedCode } from "./released-code.ts";
import { recordShapes } from "./shapes.ts";
import { recordSurface } from "./surface.ts";

/** `npm run release:record -- COMMIT` lets a released build write the fixtures of its release. */

const FOLDERS = ["one/n1", "three/n1", "three/n2", "three/n3", "three/n4"];
const RANDOM_HISTORIES = 12;
/** Features that random actions do not reach. */
const SIMULATED: readonly Partial<SimOptions>[] = [
  { seed: 1, nodes: 4, movesData: true },
  { seed: 2, nodes: 4, movesData: true, hasData: true },
  { seed: 3, nodes: 4, hasReplicas: true, hasOverlay: true },
  { seed: 4, nodes: 3, hasCanary: true, hasOverlay: true, hasReleases: true, hasOrder: true },
  { seed: 5, nodes: 5, hasWorkers: true, hasOperator: true, shutdownEveryMs: 4_000 },
  { seed: 6, nodes: 4, spoilsData: true },
  { seed: 7, nodes: 5, hasVitals: true, hasOverlay: true },
  {
    seed: 8,
    nodes: 3,
    judgesRelease: true,
    hasOverlay: true,
    hasOnce: true,
    announcesRestart: true,
  },
];

const [, , commit = ""] = process.argv;
if (!/^[0-9a-f]{7}$/.test(commit)) {
  process.stderr.write(
    "Name the release by 7 digits of its commit: npm run release:record -- COMMIT\n",
  );
  process.exit(2);
}
const { format } = releaseOf(commit);
const build = await releaseFolder(commit);
const code = new ReleasedCode(build, format);
const histories: History[] = [];
for (let seed = 1; seed <= RANDOM_HISTORIES; seed++) histories.push(await code.randomHistory(seed));
const level = await code.featureLevel();
for (const options of level >= 3 ? SIMULATED : [])
  histories.push(await code.simulatedHistory(options));
const messages = await code.messages();
const draft = mkdtempSync(join(tmpdir(), "orch-record-"));
try {
  mkdirSync(releasePath(commit, ""), { recursive: true });
  if (format > 1) await recordShapes(build, releasePath(commit, ""));
  await recordFolders(build, format, draft, releasePath(commit, "backup.jsonl"));
  const folders: Record<string, Content> = {};
  for (const name of FOLDERS) {
    const [content, history] = await code.readFolder(join(draft, name), name === "one/n1");
    folders[name] = content;
    if (name.endsWith("/n1") && history !== null) histories.push(history);
  }
  const data: Recorded = { format, tables: await code.tables(), folders, histories, messages };
  writeFileSync(releasePath(commit, "data.json.gz"), gzipSync(JSON.stringify(data), { level: 9 }));
  const archive = releasePath(commit, "folders.tar.gz");
  execFileSync("tar", ["--create", "--gzip", "--file", archive, "--directory", draft, ...FOLDERS]);
} finally {
  rmSync(draft, { recursive: true, force: true });
}
await recordSurface(build, releasePath(commit, ""));
process.stdout.write(`Recorded ${releasePath(commit, "")}\n`);
