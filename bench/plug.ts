import { parseArgs } from "node:util";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Lab } from "../test/fixtures/servers/lab.ts";
import { openShop } from "../test/fixtures/shop/open-shop.ts";
import { refuse } from "./arguments.ts";
import { FAULTS, measure } from "./plug/cases.ts";
import { setUpByHand } from "./plug/keepalived.ts";
import { say } from "./runtime/machine.ts";

/**
 * Visitors order in examples/shop through one address, and repeat no request. Meanwhile each of
 * three servers loses power, is cut off, and reboots. Needs root. Exits with 1 if a goal is missed.
 *
 *     npm run bench:plug -- [--databases replicated,plain] [--faults power,cut,reboot]
 *
 * - replicated: examples/postgres. Other visitors use an address of a keepalived set up by hand.
 * - plain: one PostgreSQL with a copy each minute, which is recovered automatically.
 */
const LIMIT_MS = 3_600_000;
const DATABASES = ["replicated", "plain"];
const WITH_COPIES = `cat >compose.override.yaml <<END
services:
  db:
    x-orch: { partition: at-most-one }
volumes:
  db:
    x-orch: { copies: 2, every: 1m, recover: { after: 10s, max_age: 1h } }
END
:`;

const { values } = parseArgs({
  options: {
    databases: { type: "string", default: DATABASES.join() },
    faults: { type: "string", default: FAULTS.join() },
  },
});
const databases = values.databases.split(",");
const faults = FAULTS.filter((name) => values.faults.split(",").includes(name));
if (!databases.every((name) => DATABASES.includes(name))) refuse(`Choose ${DATABASES.join(", ")}`);
if (faults.length < values.faults.split(",").length) refuse(`Choose ${FAULTS.join(", ")}`);
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts servers");
bound(LIMIT_MS);

for (const database of databases) {
  const isReplicated = database === "replicated";
  const lab = await Lab.start({ servers: 3 });
  try {
    const shop = await openShop(lab, { isReplicated }, isReplicated ? ":" : WITH_COPIES);
    // The first copy may be older than the shop's tables.
    if (!isReplicated) await shop.operator.sh("orch volume copy shop_db");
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
