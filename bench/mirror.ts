import { parseArgs } from "node:util";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Lab } from "../test/fixtures/servers/lab.ts";
import { installOrch, packCheckout } from "../test/fixtures/servers/orch.ts";
import { importPostgresImage, importReplicatedShopImage } from "../test/fixtures/shop/images.ts";
import { refuse } from "./arguments.ts";
import { measureIdle, measureSpeed } from "./mirror/costs.ts";
import { DATABASES, measureCuts } from "./mirror/cuts.ts";
import { say } from "./runtime/machine.ts";

/**
 * What a mirror saves and what it costs, on three servers with the installed package. Needs root.
 * Exits with 1 if a write is lost or a goal is missed.
 *
 *     npm run bench:mirror -- [--only speed,idle,postgres,recipe,mariadb,sqlite] [--cuts 10]
 *
 * - speed: commits and sequential writes of PostgreSQL, plain, mirrored, and with the recipe.
 * - idle: the memory and processor time of the helper programs of ten quiet jobs.
 * - the databases: their owner loses power `--cuts` times during writes, and their mirror once.
 *   `recipe` is examples/postgres, which has a primary and standbys instead.
 */
const LIMIT_MS = 7_200_000;
const PARTS = ["speed", "idle", ...Object.keys(DATABASES)];

const { values } = parseArgs({
  options: {
    only: { type: "string", default: PARTS.join() },
    cuts: { type: "string", default: "10" },
  },
});
const [parts, cuts] = [values.only.split(","), Number(values.cuts)];
if (parts.some((part) => !PARTS.includes(part))) refuse(`Choose ${PARTS.join(", ")}`);
if (!Number.isInteger(cuts) || cuts < 1) refuse("--cuts needs a whole number from 1");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts servers");
bound(LIMIT_MS);

const lab = await Lab.start({ servers: 3 });
try {
  const packed = await packCheckout(lab.folder);
  await Promise.all([
    installOrch(lab.laptop, packed),
    importPostgresImage(lab.laptop),
    importReplicatedShopImage(lab.all),
  ]);
  await lab.laptop.sh("orch node add root@s1 root@s2 root@s3", "", 900);
  const met: boolean[] = [];
  if (parts.includes("speed")) met.push(await measureSpeed(lab));
  for (const [name, open] of Object.entries(DATABASES))
    if (parts.includes(name)) met.push(await measureCuts(lab, name, await open(lab), cuts));
  if (parts.includes("idle")) await measureIdle(lab);
  if (met.includes(false)) process.exitCode = 1;
} catch (error) {
  say(await lab.logs());
  throw error;
} finally {
  await lab.stop();
}
