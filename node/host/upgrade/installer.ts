import { setTimeout as delay } from "node:timers/promises";
import { nodeSchema } from "../../../contract/nodes.ts";
import type { LocalView } from "../../../contract/local.ts";
import { pollUntil } from "../../../io/waits.ts";
import { type Fault, fault, faultOf, messageOf } from "../../../lib/errors.ts";
import { orchVersion } from "../../../runtime/installation.ts";
import { askNode } from "../../machine/readiness.ts";
import { systemctl, unitState } from "../systemd/systemd.ts";
import { UNIT_NAME } from "../systemd/unit.ts";
import { readFormat } from "../../storage/format-file.ts";
import {
  type Attempt,
  clearAttempt,
  isDecided,
  readAttempt,
  writeAttempt,
} from "../systemd/upgrade-attempt.ts";
import { METHODS } from "./methods.ts";
import { buildOf, run } from "../systemd/programs.ts";
import { type Abilities, ailment, type Look } from "./rules.ts";

/*
 * The installer replaces a node's version, watches the new one, and goes back if it is not healthy.
 * It runs the old version's code in a unit of its own, and needs neither the node nor a client.
 */

const LOOK_MS = 250;
const ASK_MS = 2_000;
/** A new version must run this long after it was first healthy, so that an early crash is seen. */
const STEADY_MS = 10_000;
/** How long a node that is not healthy gets to announce its restart and to end. */
const END_MS = 5_000;
/** The old version has worked before, and there is nothing else to try. So it gets more time. */
const OLD_START_MS = 120_000;
/** An uncaught error has its place, its message, ten frames and the version of Node.js. */
const LOG_LINES = 20;
/** The id of systemd's line "Main process exited", which names the exit code or the signal. */
const EXIT_MESSAGE_ID = "98e322203f7a4ed290d09fe03c09fe15";

/** Carries out the recorded attempt. If this throws, systemd runs it again. */
export async function runInstaller(): Promise<void> {
  let attempt = readAttempt();
  if (attempt === null) return clearAttempt();
  if (attempt.phase === "ordered") attempt = await goForward(attempt);
  if (!isDecided(attempt)) attempt = await goBack(attempt);
  await METHODS[attempt.kind]
    .tidy(attempt.staged, attempt.phase === "upgraded")
    .catch((error: unknown) => say(`Old versions stay: ${messageOf(error)}`));
  await clearAttempt();
}

async function goForward(attempt: Attempt): Promise<Attempt> {
  const { kind, staged, target, dataDir, startMs } = attempt;
  const before = (await look(dataDir)).record;
  await enter(attempt, "installing");
  try {
    await restartingAfter(() => METHODS[kind].install(staged));
  } catch (error) {
    const message = `The installation of ${target} failed: ${messageOf(error)}`;
    return enter(attempt, "going-back", fault("rollout-failed", message, ""));
  }
  await enter(attempt, "starting");
  const problem = await watch(attempt, target, before, { startMs, steadyMs: STEADY_MS });
  if (problem === null) return enter(attempt, "upgraded");
  const message = `Version ${target} did not become healthy: ${problem}`;
  const details = { log: await lastLogLines() };
  return enter(attempt, "going-back", fault("rollout-failed", message, "", details));
}

/** Also runs after a reboot in the middle, because nobody knows how far the installation came. */
async function goBack(attempt: Attempt): Promise<Attempt> {
  const { kind, dataDir, launcher, target } = attempt;
  const interrupted = `The upgrade to ${target} was interrupted, for example by a reboot`;
  const reason = attempt.fault ?? fault("rollout-failed", interrupted, "");
  const fail = (why: string): Promise<Attempt> =>
    enter(attempt, "failed", { ...reason, message: `${reason.message}. ${why}` });
  try {
    readFormat(dataDir);
  } catch (error) {
    return fail(`The node cannot go back: ${faultOf(error).message}`);
  }
  await enter(attempt, "going-back", reason);
  const old = orchVersion();
  const isOldRunning = (await look(dataDir)).local?.version === old;
  if (!isOldRunning) await halt();
  try {
    await restartingAfter(() => METHODS[kind].restore());
  } catch (error) {
    // What has kept the new version out, such as dpkg's lock, may have left the old one whole.
    if ((await buildOf(launcher).catch(() => null))?.version !== old) throw error;
    await systemctl("start");
  }
  const startMs = Math.max(attempt.startMs, OLD_START_MS);
  const problem = await watch(attempt, old, null, { startMs, steadyMs: 0 });
  if (problem === null) return enter(attempt, "went-back", reason);
  return fail(`Version ${old} is installed again, but ${problem}`);
}

async function enter(
  attempt: Attempt,
  phase: Attempt["phase"],
  reason: Fault | null = null,
): Promise<Attempt> {
  const next = { ...attempt, phase, fault: reason };
  await writeAttempt(next);
  say(`Upgrade to ${attempt.target}: ${phase}${reason === null ? "" : `. ${reason.message}`}`);
  return next;
}

/** The script of a Debian package restarts the node itself, unless the machine forbids that. */
async function restartingAfter(change: () => Promise<unknown>): Promise<void> {
  const before = await unitState();
  await change();
  if ((await unitState()).pid !== before.pid) return;
  await systemctl("reset-failed").catch(() => "");
  await systemctl("restart");
}

/** systemd would wait 90 s for a node that hangs, and its tasks would be replaced meanwhile. */
async function halt(): Promise<void> {
  await signal("SIGUSR2");
  await pollUntil(async () => (await unitState()).pid === null, END_MS, LOOK_MS);
  await signal("SIGKILL");
  await systemctl("stop");
}

function signal(name: string): Promise<string> {
  return systemctl("kill", `--signal=${name}`, "--kill-who=main").catch(() => "");
}

/** Waits until the unit's process is healthy. Returns null, or else what is wrong with it. */
async function watch(
  { dataDir }: Attempt,
  version: string,
  before: Abilities | null,
  { startMs, steadyMs }: { readonly startMs: number; readonly steadyMs: number },
): Promise<string | null> {
  const { pid } = await unitState();
  let endMs = performance.now() + startMs;
  let steadyAtMs = Infinity;
  for (;;) {
    const problem = ailment(await look(dataDir), version, before);
    if (pid === null || (await unitState()).pid !== pid) return "its process ended";
    const nowMs = performance.now();
    if (problem === null && steadyAtMs === Infinity) {
      steadyAtMs = nowMs + steadyMs;
      endMs = Math.max(endMs, steadyAtMs + steadyMs);
    }
    if (problem === null && nowMs >= steadyAtMs) return null;
    if (problem !== null && nowMs > endMs) return `${problem} after ${startMs / 1_000} s`;
    await delay(LOOK_MS);
  }
}

async function look(dataDir: string): Promise<Look> {
  const local = await askNode<LocalView>(dataDir, "/readyz", ASK_MS);
  if (local?.id === undefined) return { local: null, record: null };
  const record = await askNode(dataDir, `/v1/nodes/${local.id}`, ASK_MS);
  return { local, record: abilitiesSchema.safeParse(record).data ?? null };
}

const abilitiesSchema = nodeSchema.pick({
  status: true,
  version: true,
  driver: true,
  engineLostAt: true,
  overlay: true,
});

/** The person who upgrades may have no other way to the machine's journal. */
async function lastLogLines(): Promise<readonly string[]> {
  // --unit would add systemd's lines about each process that outlives the node, however many.
  const own = `_SYSTEMD_UNIT=${UNIT_NAME}`;
  const exit = ["_PID=1", `UNIT=${UNIT_NAME}`, `MESSAGE_ID=${EXIT_MESSAGE_ID}`];
  const flags = ["--quiet", "--output=cat", `--lines=${LOG_LINES}`];
  // On a busy machine, the journal may not have the node's last words yet.
  await run("journalctl", "--sync").catch(() => "");
  const text = await run("journalctl", ...flags, own, "+", ...exit).catch(() => "");
  return text.split("\n").flatMap((line) => (line === "" ? [] : line.slice(0, 300)));
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}
