import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { releaseFolder } from "../fixtures/releases.ts";
import { recordFolders } from "./record-folders.ts";
import { type Content, type History, type Recorded, releasePath } from "./recorded.ts";
import { ReleasedCode } from "./released-code.ts";
import { recordShapes } from "./shapes.ts";
import { recordSurface } from "./surface.ts";

/** `npm run release:record -- COMMIT` lets a released build write the fixtures of its release. */

const FOLDERS = ["one/n1", "three/n1", "three/n2", "three/n3", "three/n4"];
const RANDOM_HISTORIES = 12;

const [, , commit = ""] = process.argv;
if (!/^[0-9a-f]{7}$/.test(commit)) {
  process.stderr.write(
    "Name the release by 7 digits of its commit: npm run release:record -- COMMIT\n",
  );
  process.exit(2);
}
const build = await releaseFolder(commit);
// The tests only tell the first format from all later ones.
const format = existsSync(join(build, "node/storage")) ? 2 : 1;
const code = new ReleasedCode(build, format);
const histories: History[] = [];
for (let seed = 1; seed <= RANDOM_HISTORIES; seed++) histories.push(await code.randomHistory(seed));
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
    if (name === "three/n1") histories.push(history);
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
