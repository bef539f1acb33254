import { parseArgs } from "node:util";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Lab } from "../test/fixtures/servers/lab.ts";
import { addImage } from "../test/fixtures/servers/tasks.ts";
import { count, refuse } from "./arguments.ts";
import { measureFirstCopy, measureSmallFiles } from "./data/files.ts";
import { measureOperations, OPERATIONS } from "./data/operations.ts";
import { Postgres } from "./data/postgres.ts";
import { shapesOf } from "./data/shapes.ts";
import { formCluster } from "./data/site.ts";
import { say } from "./runtime/machine.ts";

/**
 * Moves and copies volumes between servers. Needs root, and about 50 GB of disk.
 *
 *     npm run bench:data -- [--only operations,copy,pause,move,snapshot,clone,files]
 *     npm run bench:data -- --only operations --shapes tenth,mounts --operations snapshot,undo
 *
 * - operations: each of `--operations` beside its plain tool, for at most `--limit-s`. Fails if one
 *   misses a goal. The `--shapes` are `files` (so many `--shape-files`), `tenth` (a tenth of them),
 *   `large` (one file of `--large-mb`), `sparse` (one of `--sparse-gb`) and so many `--mounts`.
 * - copy: a first copy of `--copy-mb`, beside rsync over ssh.
 * - pause: the pauses of a Postgres of `--small-mb` under pgbench, on ext4 and XFS.
 * - move: its downtime at `--small-mb` and at `--large-mb`, beside `orch restart --recreate`.
 * - snapshot: the downtime and disk that a snapshot adds to its update, at both sizes.
 * - clone: the time until its clone takes clients, beside `cp -a` and `docker run`.
 * - files: a move of so many small `--files`.
 */
const LIMIT_MS = 7_200_000;
const PARTS = ["operations", "copy", "pause", "move", "snapshot", "clone", "files"];
/** mkfs.ext4 makes this many inodes. */
const FILES_PER_MIB = 64;

const { values } = parseArgs({
  options: {
    only: { type: "string", default: PARTS.join() },
    "copy-mb": { type: "string", default: "1000" },
    "small-mb": { type: "string", default: "400" },
    "large-mb": { type: "string", default: "4000" },
    files: { type: "string", default: "1000000" },
    operations: { type: "string", default: OPERATIONS.join() },
    shapes: { type: "string", default: "tenth,files,large,sparse,mounts" },
    "shape-files": { type: "string", default: "300000" },
    "sparse-gb": { type: "string", default: "100" },
    mounts: { type: "string", default: "30" },
    "limit-s": { type: "string", default: "600" },
  },
});
const only = listOf(values.only, PARTS, "parts");
const copyMb = count(values["copy-mb"], "--copy-mb");
const smallMb = count(values["small-mb"], "--small-mb");
const largeMb = count(values["large-mb"], "--large-mb");
const files = count(values.files, "--files");
const shapeFiles = count(values["shape-files"], "--shape-files");
const sparseGb = count(values["sparse-gb"], "--sparse-gb");
const mounts = count(values.mounts, "--mounts");
const limitS = count(values["limit-s"], "--limit-s");
const shapes = shapesOf({ files: shapeFiles, largeMb, sparseGb, mounts });
const shapeNames = listOf(values.shapes, [...shapes.keys()], "shapes");
const operations = listOf(values.operations, OPERATIONS, "operations");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts servers");
bound(LIMIT_MS);

if (only.includes("operations"))
  await inLab(2, 8_000 + 8 * largeMb + Math.ceil((8 * shapeFiles) / FILES_PER_MIB), async (lab) => {
    const chosen = [...shapes].flatMap(([name, shape]) => (shapeNames.includes(name) ? shape : []));
    if (!(await measureOperations(lab, chosen, { operations, limitS }))) process.exitCode = 1;
  });
if (only.some((name) => name !== "operations")) {
  const sizeMib = 8_000 + 3 * (copyMb + smallMb + largeMb) + Math.ceil(files / FILES_PER_MIB);
  await inLab(3, sizeMib, measureOthers);
}

async function measureOthers(lab: Lab): Promise<void> {
  const postgres = new Postgres(lab);
  if (only.includes("copy")) await measureFirstCopy(lab, copyMb);
  if (only.includes("pause")) {
    await postgres.fill(smallMb);
    await postgres.measurePauses();
  }
  const [moves, snapshots, clones] = ["move", "snapshot", "clone"].map((it) => only.includes(it));
  for (const sizeMb of moves || snapshots || clones ? [smallMb, largeMb] : []) {
    await postgres.fill(sizeMb);
    if (moves) await postgres.measureMove();
    if (snapshots) await postgres.measureSnapshots();
    if (clones) await postgres.measureClones();
  }
  if (only.includes("files")) await measureSmallFiles(lab, files);
}

async function inLab(
  servers: number,
  sizeMib: number,
  measure: (lab: Lab) => Promise<void>,
): Promise<void> {
  const lab = await Lab.start({ servers, disk: { sizeMib } });
  try {
    await formCluster(lab);
    await addImage(lab.laptop);
    await measure(lab);
  } catch (error) {
    say(await lab.logs());
    throw error;
  } finally {
    await lab.stop();
  }
}

function listOf(text: string, known: readonly string[], what: string): readonly string[] {
  const names = text.split(",");
  return names.every((name) => known.includes(name))
    ? names
    : refuse(`The ${what} are ${known.join(", ")}`);
}
