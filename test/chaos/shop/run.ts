import { messageOf } from "../../../lib/errors.ts";
import { Prng } from "../../../lib/prng.ts";
import { Lab } from "../../fixtures/servers/lab.ts";
import { openShop, type Shop, untilWell } from "../../fixtures/shop/open-shop.ts";
import { outageOf } from "../../fixtures/shop/outage.ts";
import { isConfirmed } from "../../fixtures/shop/visitors.ts";
import { drawFault } from "./faults.ts";

/*
 * The replicated shop on three servers under random faults, with releases in between and meanwhile.
 * Only what visitors were told counts: the shop sells again while a fault lasts, all of it works
 * afterwards, and nothing that it has confirmed is lost, doubled or damaged.
 */

const DISK_MIB = 6_000;
const RELEASE_PER_MILLE = 400;
/** At most so many visits pass between a release and its fault, and again before the fault ends. */
const MOST_VISITS = 80;
/** A release that a fault has hit may stay rolled back. */
const BEARABLE = ["update-rolled-back", "update-paused", "step-failed"];

type Say = (text: string) => void;

/** Returns the exit code. */
export async function runShop(seed: number, minutes: number, say: Say): Promise<number> {
  const lab = await Lab.start({ servers: 3, disk: { sizeMib: DISK_MIB } });
  try {
    const shop = await openShop(lab, { isReplicated: true });
    const [prng, endMs] = [new Prng(seed), performance.now() + minutes * 60_000];
    say(`seed ${seed}: the shop is open for ${minutes} minutes`);
    let rounds = 0;
    while (performance.now() < endMs) await round(shop, prng, ++rounds, say);
    say(
      `seed ${seed}: no violation in ${rounds} rounds with ${shop.visitors.visits.length} visits`,
    );
    return 0;
  } catch (error) {
    say(`${await lab.logs()}\n${(await lab.laptop.attempt("orch status; orch ps")).stdout}`);
    say(`seed ${seed}: VIOLATION: ${messageOf(error)}`);
    return 1;
  } finally {
    await lab.stop();
  }
}

async function round(shop: Shop, prng: Prng, number: number, say: Say): Promise<void> {
  const { visitors } = shop;
  const fault = drawFault(shop, prng);
  const hasRelease = prng.chance(RELEASE_PER_MILLE) || fault.name === "nothing fails";
  const [lead, stay] = [prng.below(MOST_VISITS), prng.below(MOST_VISITS)];
  // This only paces the faults. Two at once would be more than the shop promises to survive.
  await untilWell(shop, BEARABLE);
  say(`${fault.name}${hasRelease ? ", during a release" : ""}`);
  let isReleased = false;
  const visits = await visitors.during(async () => {
    const released = hasRelease && release(shop, number, say);
    if (hasRelease) await visitors.further(lead);
    await fault.begin();
    await visitors.served(fault.survives);
    await visitors.further(stay);
    await visitors.served(fault.survives);
    await fault.end();
    isReleased = await released;
    await visitors.served();
  });
  const { lost, doubled, damaged } = await visitors.audit();
  if (lost.length + doubled.length + damaged.length > 0)
    throw new Error(`The shop has broken its word: ${JSON.stringify({ lost, doubled, damaged })}`);
  if (isReleased && !(await visitors.visit("page")).text.includes(`release ${number}<`))
    throw new Error(`\`orch run\` has succeeded, but visitors do not get release ${number}`);
  const failed = (["page", "order", "upload"] as const).map(
    (kind) => `${outageOf(visits, kind).failed} ${kind}s`,
  );
  say(`  of ${visits.length} visits, ${failed.join(", ")} failed`);
  const first = visits.find((visit) => !isConfirmed(visit));
  if (first !== undefined)
    say(`  the first was ${first.name}: ${first.status} ${first.text.trim()}`);
}

/** Returns whether `orch run` has succeeded. */
async function release({ lab }: Shop, number: number, say: Say): Promise<boolean> {
  const script = `cd shop; sed -i 's|<title>.*<|<title>release ${number}<|' app/web.py; orch run`;
  const { code, stderr } = await lab.laptop.attempt(script);
  say(`  \`orch run\` ${code === 0 ? "succeeded" : `failed: ${stderr.slice(-600)}`}`);
  return code === 0;
}
