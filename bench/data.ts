import { parseArgs } from "node:util";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Lab } from "../test/fixtures/servers/lab.ts";
import { addImage } from "../test/fixtures/servers/tasks.ts";
import { count, refuse } from "./arguments.ts";
import { measureFirstCopy, measureSmallFiles } from "./data/files.ts";
import { Postgres } from "./data/postgres.ts";
import { formCluster } from "./data/site.ts";
import { say } from "./runtime/machine.ts";

/**
 * Moves and copies volumes between three servers. Needs root, and about 30 GB of disk.
 *
 *     npm run bench:data -- [--only copy,pause,move,snapshot,clone,files]
 *
 * - copy: a first copy of `--copy-mb`, beside rsync over ssh.
 * - pause: the pauses of a Postgres of `--small-mb` under pgbench, on ext4 and XFS.
 * - move: its downtime at `--small-mb` and at `--large-mb`, beside `orch restart --recreate`.
 * - snapshot: the downtime and disk that a snapshot adds to its update, at both sizes.
 * - clone: the time until its clone takes clients, beside `cp -a` and `docker run`.
 * - files: a move of so many small `--files`.
 */
const LIMIT_MS = 1_800_000;
const PARTS = ["copy", "pause", "move", "snapshot", "clone", "files"];
/** mkfs.ext4 makes this many inodes. */
const FILES_PER_MIB = 64;

const { values } = parseArgs({
  options: {
    only: { type: "string", default: PARTS.join() },
    "copy-mb": { type: "string", default: "1000" },
    "small-mb": { type: "string", default: "400" },
    "large-mb": { type: "string", default: "4000" },
    files: { type: "string", default: "1000000" },
  },
});
const only = values.only.split(",");
const copyMb = count(values["copy-mb"], "--copy-mb");
const smallMb = count(values["small-mb"], "--small-mb");
const largeMb = count(values["large-mb"], "--large-mb");
const files = count(values.files, "--files");
if (!only.every((name) => PARTS.includes(name))) refuse(`The parts are ${PARTS.join(", ")}`);
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts servers");
bound(LIMIT_MS);

const sizeMib = 8_000 + 3 * (copyMb + smallMb + largeMb) + Math.ceil(files / FILES_PER_MIB);
const lab = await Lab.start({ servers: 3, disk: { sizeMib } });
try {
  await formCluster(lab);
  await addImage(lab.laptop);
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
} catch (error) {
  say(await lab.logs());
  throw error;
} finally {
  await lab.stop();
}
