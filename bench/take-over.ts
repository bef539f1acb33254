import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "../lib/errors.ts";
import { until } from "../test/fixtures/node-process.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Lab } from "../test/fixtures/servers/lab.ts";
import { installOrch, packCheckout } from "../test/fixtures/servers/orch.ts";
import { CLIENT, COMPOSE_FILE, importImages } from "../test/fixtures/wordpress.ts";
import { say } from "./runtime/machine.ts";

/**
 * WordPress runs under Docker Compose, and has visitors who read, comment and upload. Compares the
 * downtime of `orch run --take-over` from a laptop with that of `docker compose restart`. Needs
 * root. Exits with 1 if something is lost, or if it is more than five seconds longer.
 *
 *     npm run bench:take-over
 */
const LIMIT_MS = 1_800_000;
const ALLOWED_S = 5;
const RESTARTS = 3;
const WAIT_MS = 60_000;

/** A reader notes the time of each page that it gets. A writer notes what the site confirms. */
const VISITORS = `rm -f pages enough
  while [ ! -e enough ]; do ! visit || date +%s.%N >>pages; sleep 0.1; done &
  while [ ! -e enough ]; do
    word=w$(date +%s%N)
    ! comment $word || echo $word >>comments
    ! url=$(upload $word) || echo $word $url >>uploads
    sleep 1
  done
  wait`;

bound(LIMIT_MS);
const lab = await Lab.start({ servers: 1 });
const [laptop, server] = [lab.laptop, lab.server(1)];

function client(script: string): Promise<string> {
  return laptop.sh(`URL=http://${server.host}; ${CLIENT}\n${script}`);
}

function untilServed(script: string): Promise<string> {
  let last = "";
  const note = (error: unknown): null => ((last = messageOf(error).slice(-200)), null);
  const look = (): Promise<string | null> => client(script).catch(note);
  return until(() => `The site does not answer: ${last}`, look, WAIT_MS, 500);
}

/** Returns the longest time between two pages, while `change` runs and the site comes back. */
async function downtimeS(change: () => Promise<unknown>): Promise<number> {
  const visitors = client(VISITORS);
  try {
    await delay(3_000);
    await change();
    await untilServed("visit");
    await delay(3_000);
  } finally {
    await laptop.sh("touch enough");
    await visitors;
  }
  const times = (await laptop.sh("cat pages")).split("\n").map(Number);
  return Math.max(...times.slice(1).map((time, i) => time - (times[i] ?? time)));
}

async function openSite(): Promise<void> {
  const packed = await packCheckout(lab.folder);
  await Promise.all([importImages(server), installOrch(laptop, packed)]);
  for (const each of lab.all) await each.sh("mkdir blog; cat >blog/compose.yaml", COMPOSE_FILE);
  await server.sh("cd blog; docker compose up -d");
  await untilServed("install_site");
  await laptop.sh("orch node add root@s1");
  // A server that has run for long has written its images to the disk.
  await server.sh("sync --file-system /var/lib/docker");
}

/** Says how many of the confirmed writes the site still has, and returns whether these are all. */
async function hasAllWrites(): Promise<boolean> {
  const query = "mariadb -Ne 'SELECT comment_content FROM wordpress.wp_comments'";
  const stored = new Set((await laptop.sh(`orch exec blog.db ${query}`)).split("\n"));
  const comments = (await laptop.sh("cat comments")).split("\n");
  const compare =
    'while read word url; do [ "$(get $url)" = $word ] && echo kept || echo lost; done';
  const uploads = (await client(`${compare} <uploads`)).split("\n");
  const lost = [
    comments.filter((word) => !stored.has(word)),
    uploads.filter((word) => word !== "kept"),
  ];
  say(
    `Lost: ${lost[0]?.length} of ${comments.length} comments, ${lost[1]?.length} of ${uploads.length} uploads`,
  );
  return lost.flat().length === 0;
}

try {
  await openSite();
  const restarts: number[] = [];
  for (let round = 0; round < RESTARTS; round++)
    restarts.push(await downtimeS(() => server.sh("cd blog; docker compose restart")));
  const restartS = restarts.toSorted((a, b) => a - b)[Math.floor(RESTARTS / 2)] ?? 0;
  say(`docker compose restart: down for ${restarts.map((each) => each.toFixed(1)).join(", ")} s`);
  const takeOverS = await downtimeS(async () =>
    say(await laptop.sh("cd blog; orch run --take-over 2>&1")),
  );
  say(await laptop.sh("orch events --job blog 2>&1 | tail -40 || true"));
  say(
    `orch run --take-over: down for ${takeOverS.toFixed(1)} s, goal ${(restartS + ALLOWED_S).toFixed(1)} s`,
  );
  if (!(await hasAllWrites()) || takeOverS > restartS + ALLOWED_S) process.exitCode = 1;
} catch (error) {
  say((await server.attempt("cd blog; docker compose logs --tail 15")).stdout + (await lab.logs()));
  throw error;
} finally {
  await lab.stop();
}
process.exit();
