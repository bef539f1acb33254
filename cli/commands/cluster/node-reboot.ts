import type { RebootPlanView, RebootView } from "../../../contract/maintenance.ts";
import { type Fault, fault, OrchError } from "../../../lib/errors.ts";
import { counted, listInWords, sentences } from "../../../lib/words.ts";
import { isOpen } from "../../../state/nodes/reboots.ts";
import { canAsk, confirms } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson } from "../../output/output.ts";
import { parseFlagDurationMs } from "../../duration.ts";
import { MAX_REBOOT_WAIT_MS } from "../../../state/schemas/nodes/reboot-limits.ts";
import { follow } from "../../wait/follow.ts";

/** As for `orch plan`: 1 means that the command itself has failed. */
const EXIT_NOT_NOW = 2;
const LOOK_MS = 1_000;
const GOES_ON = "The reboots go on without this command. `orch node reboot --cancel` ends them.";

export interface RebootFlags {
  readonly all?: true;
  readonly plan?: true;
  readonly cancel?: true;
  readonly force?: true;
  readonly yes?: true;
  readonly wait: boolean;
  readonly healthTimeout: string;
}

/** `orch node reboot`. Succeeds only if every machine has booted anew, and health has returned. */
export async function nodeReboot(
  context: CommandContext,
  names: readonly string[],
  flags: RebootFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  if ([names.length > 0, flags.all, flags.cancel].filter(Boolean).length !== 1)
    throw usageError(
      "`orch node reboot` needs either nodes, or --all, or --cancel",
      "`orch node ls` lists the nodes.",
    );
  if (flags.cancel) return cancel(context);
  const limitMs = Math.ceil(parseFlagDurationMs(flags.healthTimeout) ?? 0);
  if (limitMs < 1 || limitMs > MAX_REBOOT_WAIT_MS)
    throw usageError(
      `Invalid --health-timeout "${flags.healthTimeout}"`,
      "Give a duration of up to 24h.",
    );
  const plan = await planOf(context, names);
  const pauses = plan.flatMap(({ name, pauses: own }) =>
    own.map(({ service, reason }) => `${service} pauses while ${name} reboots: ${reason}`),
  );
  const waits = plan.flatMap(({ name, runs }) =>
    runs.map(
      (service) =>
        `${name} waits up to ${flags.healthTimeout} (--health-timeout) for ${service} to finish, and then interrupts it`,
    ),
  );
  if (flags.plan) return showPlan(context, plan, { pauses, waits }, flags);
  if (!json && !quiet) for (const line of [...pauses, ...waits]) note(line);
  const mustAsk = pauses.length > 0 && !flags.yes && !json && !quiet && canAsk();
  if (mustAsk && !(await confirms(`Reboot ${counted(plan.length, "machine")}?`)))
    return note("Nothing was changed.");
  const body = { nodes: plan.map(({ node }) => node), force: flags.force, limitMs };
  const written = await client.write("POST /v1/reboots", { body });
  if (!flags.wait) return report(context, written, GOES_ON);
  const reboots = await followReboots(context, written.version, limitMs);
  requireDone(plan, reboots);
  report(context, reboots, `Rebooted ${listInWords(plan.map(({ name }) => name))}.`);
}

async function planOf(
  { client }: CommandContext,
  names: readonly string[],
): Promise<readonly RebootPlanView[]> {
  const nodes = await Promise.all(names.map((name) => client.get("/v1/nodes/{id}", { id: name })));
  const ids = nodes.map(({ id }) => id).join();
  const plan = await client.get("/v1/reboots/plan", { nodes: ids || undefined });
  return plan.filter(({ turn }) => turn !== null).toSorted((a, b) => (a.turn ?? 0) - (b.turn ?? 0));
}

function showPlan(
  { json }: CommandContext,
  plan: readonly RebootPlanView[],
  { pauses, waits }: Readonly<Record<"pauses" | "waits", readonly string[]>>,
  { force }: RebootFlags,
): void {
  const refusals = plan.flatMap(({ name, obstacle, delay: wait }) => {
    const reason = obstacle === null || (force && obstacle.yieldsToForce) ? wait : obstacle.reason;
    return reason === null ? [] : `${name} cannot reboot now, because ${reason}`;
  });
  if (refusals.length > 0) process.exitCode = EXIT_NOT_NOW;
  if (json) return printJson(plan);
  if (plan.length > 1) print(`Expected order: ${plan.map(({ name }) => name).join(", ")}`);
  for (const line of [
    ...(pauses.length > 0 ? pauses : ["No service pauses."]),
    ...waits,
    ...refusals,
  ])
    print(line);
}

async function cancel(context: CommandContext): Promise<void> {
  const written = await context.client.write("POST /v1/reboots/cancel", {});
  const text = written.changed ? "No further machine reboots." : "No machine waits for a reboot.";
  // The machine that answers may be the one that shuts down.
  const reboots = await context.client.get("/v1/reboots").catch(() => []);
  const begun = reboots.find(({ phase }) => phase === "rebooting");
  report(context, written, sentences(text, begun ? `${begun.name} has begun already` : null));
}

/** Any node may be away meanwhile, also the only one that the client knows. */
async function followReboots(
  context: CommandContext,
  index: number | null,
  limitMs: number,
): Promise<readonly RebootView[]> {
  const finished = new Set<string>();
  const read = async (): Promise<readonly RebootView[]> =>
    (await context.client.get("/v1/reboots")).filter((each) => each.index === index);
  const options = {
    goesOn: GOES_ON,
    everyMs: LOOK_MS,
    silenceMs: limitMs,
    // A machine that shuts down or boots may refuse a login for any reason.
    isSilence: () => true,
    silenceFault: ({ code, message }: Fault) => fault(code, message, GOES_ON),
  };
  return follow(context, read, options, (own, progress) =>
    own.flatMap(({ name: key, phase, message }) => {
      if (isOpen(phase)) return { key, text: message === "" ? phase : `${phase}, ${message}` };
      if (!finished.has(key)) progress.finish(key, phase);
      finished.add(key);
      return [];
    }),
  );
}

function requireDone(plan: readonly RebootPlanView[], reboots: readonly RebootView[]): void {
  const phaseOf = (id: string): string | undefined =>
    reboots.find(({ node }) => node === id)?.phase;
  const left = plan.filter(({ node }) => phaseOf(node) !== "done").map(({ name }) => name);
  if (left.length === 0) return;
  const failed = reboots.find(({ phase }) => phase === "failed");
  if (failed === undefined) {
    const message = `The reboot of ${listInWords(left)} was cancelled`;
    throw new OrchError(fault("conflict", message, "`orch events` shows when.", { reboots }));
  }
  const rest = left.filter((name) => name !== failed.name);
  const next = rest.length > 0 ? ` Then go on with \`orch node reboot ${rest.join(" ")}\`.` : "";
  const message = `The reboot of ${failed.name} has failed: ${failed.message}`;
  const hint = `\`orch status\` shows what is wrong.${next}`;
  throw new OrchError(fault("rollout-failed", message, hint, { reboots }));
}

function report({ json, quiet }: CommandContext, body: unknown, text: string): void {
  if (json) printJson(body);
  else if (!quiet) note(text);
}
