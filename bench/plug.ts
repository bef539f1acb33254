import { parseArgs } from "node:util";
import { messageOf } from "../lib/errors.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Lab } from "../test/fixtures/servers/lab.ts";
import { SICKNESSES } from "../test/fixtures/servers/sickness.ts";
import { openShop } from "../test/fixtures/shop/open-shop.ts";
import { refuse } from "./arguments.ts";
import { FAULTS, measure } from "./plug/cases.ts";
import { setUpByHand } from "./plug/keepalived.ts";
import { TARGETS } from "./plug/sick-report.ts";
import { measureSick, recover } from "./plug/sick.ts";
import { say } from "./runtime/machine.ts";

/**
 * Visitors order in examples/shop through one address, and repeat no request. Meanwhile each of
 * three servers loses power, is cut off, and reboots. Then servers get sick. Needs root. Exits
 * with 1 if a goal is missed.
 *
 *     npm run bench:plug -- [--databases replicated,mirrored,plain]
 *                           [--faults power,cut,reboot,sick]
 *                           [--builds this,7ce84b8] [--targets holder,other]
 *
 * - replicated: examples/postgres. Other visitors use an address of a keepalived set up by hand.
 * - mirrored: one PostgreSQL with a mirror.
 * - plain: one PostgreSQL with a copy each minute, which is recovered automatically.
 * - sick: loss-5, loss-20, delay, cpu, disk-stall, read-only and flapping, with the replicated
 *   database. `--builds` and `--targets` are for these. Only this build has goals.
 */
const LIMIT_MS = 10_800_000;
const BUILDS = ["this", "7ce84b8"];
const DISK_MIB = 8_000;
const DATABASES = ["replicated", "mirrored", "plain"];
const WITH_COPIES = `cat >compose.override.yaml <<END
services:
  db:
    x-orch: { partition: at-most-one }
volumes:
  db:
    x-orch: { copies: 2, every: 1m, recover: { after: 10s, max_age: 1h } }
END
:`;

const WITH_MIRROR = `sed -i "s/data: {.*/data: { mirror: true }/" compose.yaml`;

const { values } = parseArgs({
  options: {
    databases: { type: "string", default: DATABASES.join() },
    faults: { type: "string", default: [...FAULTS, "sick"].join() },
    builds: { type: "string", default: BUILDS.join() },
    targets: { type: "string", default: TARGETS.join() },
  },
});

function chosen<Name extends string>(list: string, known: readonly Name[]): readonly Name[] {
  const find = (word: string): Name =>
    known.find((name) => name === word) ?? refuse(`Choose ${known.join(", ")}`);
  return list.split(",").map(find);
}

const databases = chosen(values.databases, DATABASES);
const [builds, targets] = [chosen(values.builds, BUILDS), chosen(values.targets, TARGETS)];
const named = chosen(values.faults, [...FAULTS, "sick", ...SICKNESSES]);
const faults = FAULTS.filter((name) => named.includes(name));
const sicknesses = named.flatMap((word) =>
  SICKNESSES.filter((name) => word === name || word === "sick"),
);
const hasSick = sicknesses.length > 0 && databases.includes("replicated");
if (faults.length === 0 && !hasSick) refuse("Sick servers need --databases replicated");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts servers");
bound(LIMIT_MS);

for (const database of faults.length > 0 ? databases : []) {
  const isReplicated = database === "replicated";
  const lab = await Lab.start({ servers: 3 });
  try {
    const edit = database === "plain" ? WITH_COPIES : isReplicated ? ":" : WITH_MIRROR;
    const shop = await openShop(lab, { isReplicated }, edit);
    // The first copy may be older than the shop's tables.
    if (database === "plain") await shop.operator.sh("orch volume copy shop_db");
    const peers = isReplicated ? await setUpByHand(lab) : null;
    say(`\nThe shop with a ${database} database`);
    for (const fault of faults)
      for (const server of lab.servers)
        if (!(await measure(shop, peers, fault, server))) process.exitCode = 1;
  } catch (error) {
    say(await lab.logs());
    throw error;
  } finally {
    await lab.stop();
  }
}

async function runSick(lab: Lab, build: string): Promise<void> {
  const [hasGoals, beganMs] = [build === "this", Date.now()];
  const shop = await openShop(lab, { isReplicated: true, ...(hasGoals ? {} : { release: build }) });
  const tookS = Math.round((Date.now() - beganMs) / 1_000);
  say(`\nSick servers with ${hasGoals ? "this build" : build}; the shop opened in ${tookS} s`);
  for (const fault of sicknesses)
    for (const target of targets)
      try {
        if (!(await measureSick(shop, { fault, target, hasGoals }))) process.exitCode = 1;
      } catch (error) {
        say(`${fault} on the ${target}: THE CASE HAS FAILED: ${messageOf(error)}`);
        if (hasGoals) process.exitCode = 1;
        // This ends the lab if it cannot go on.
        await recover(shop);
      }
}

for (const build of hasSick ? builds : []) {
  const lab = await Lab.start({ servers: 3, disk: { sizeMib: DISK_MIB } });
  try {
    await runSick(lab, build);
  } catch (error) {
    say(`${await lab.logs()}\nThe lab of ${build} cannot go on: ${messageOf(error)}`);
    process.exitCode = 1;
  } finally {
    await lab.stop();
  }
}
