import { decodeText } from "../../../lib/typed-text.ts";
import { passwordIn } from "../../password.ts";
import type { ReceiverTestView, ReceiverView } from "../../../contract/receivers.ts";
import { shortDuration } from "../../../lib/duration.ts";
import { listInWords } from "../../../lib/words.ts";
import { ask } from "../../../runtime/local/prompt.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge, parseFlagDurationMs } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { readContent } from "../../submit/content.ts";

const DAY_MS = 86_400_000;

export interface AddFlags {
  readonly kind?: ReceiverView["kind"];
  readonly to?: readonly string[];
  readonly from?: string;
  readonly after?: string;
  readonly every?: string;
  readonly also?: ReceiverView["topics"];
  readonly test: boolean;
}

/** `orch notify add NAME URL` */
export async function notifyAdd(
  { client, json, quiet }: CommandContext,
  name: string,
  given: string,
  { after, every, kind = every ? "heartbeat" : undefined, to, from, also, test }: AddFlags,
): Promise<void> {
  if (kind === "heartbeat" ? after !== undefined : every !== undefined)
    throw usageError("A heartbeat takes --every, and the other kinds take --after", "");
  const delay = after ?? every;
  const delayMs = delay === undefined ? undefined : readDurationMs(delay, 1_000, DAY_MS);
  const isKnown = (await client.get("/v1/receivers")).some((each) => each.name === name);
  const url = given === "-" ? await readUrl(name) : given;
  const body = { url, kind, to: to?.flatMap((each) => each.split(",")), from, delayMs };
  const written = await client.write("PUT /v1/receivers/{name}", {
    name,
    body: { ...body, topics: also, skipsTest: !test },
  });
  const receiver = (await client.get("/v1/receivers")).find((each) => each.name === name);
  if (json) return printJson({ ...receiver, test: written.test });
  if (quiet || receiver === undefined) return print(name);
  if (written.test !== null) noteTest(name, written.test);
  if (isKnown) note("This address and these settings replace the earlier ones.");
  const span = shortDuration(receiver.delayMs);
  note(
    receiver.kind === "heartbeat"
      ? `The manager now requests its address every ${span}. Let its service raise an alarm when the requests stop.`
      : `It now gets a message (${receiver.kind}) when a problem has lasted ${span}, when it ends, and when a deployment or a scheduled run fails.`,
  );
  if (receiver.mutedUntil !== null) note(`Warning: it is muted until ${receiver.mutedUntil}.`);
}

async function readUrl(name: string): Promise<string> {
  if (process.stdin.isTTY) return (await ask("Address (not shown): ", "hidden")).trim();
  return passwordIn(decodeText(await readContent("secret", name, "-")), "-");
}

function readDurationMs(text: string, leastMs: number, mostMs: number): number {
  const durationMs = parseFlagDurationMs(text);
  if (durationMs !== null && durationMs >= leastMs && durationMs <= mostMs) return durationMs;
  const range = `${shortDuration(leastMs)} to ${shortDuration(mostMs)}`;
  throw usageError(`Invalid duration "${text}"`, `Give one from ${range}, such as 30s or 2h.`);
}

function noteTest(name: string, { sender, unasked }: ReceiverTestView): void {
  note(`${name} has accepted a test message from node ${sender}.`);
  if (unasked.length > 0)
    note(`Warning: no answer from ${listInWords(unasked)}, which may not reach it.`);
}

/** `orch notify ls` */
export async function notifyLs({ client, json, quiet }: CommandContext): Promise<void> {
  const receivers = await client.get("/v1/receivers");
  if (json) return printJson(receivers);
  if (quiet) return receivers.forEach(({ name }) => print(name));
  if (receivers.length === 0)
    return note("Nobody hears of problems. Add a receiver with `orch notify add NAME URL`.");
  const rows = receivers.map((each) => [
    each.name,
    each.kind,
    each.host,
    `${each.kind === "heartbeat" ? "every" : "after"} ${shortDuration(each.delayMs)}`,
    each.deliveredAt === null ? "-" : formatAge(client.dateMs - Date.parse(each.deliveredAt)),
    String(each.waiting),
    stateOf(each, client.dateMs),
  ]);
  printTable(["NAME", "KIND", "HOST", "WHEN", "LAST MESSAGE", "WAITING", "STATE"], rows);
}

function stateOf({ failure, mutedUntil }: ReceiverView, dateMs: number): string {
  const states = [
    mutedUntil && `muted for ${formatAge(Date.parse(mutedUntil) - dateMs)}`,
    failure && `failing: ${failure}`,
  ];
  return states.filter(Boolean).join(", ") || "active";
}

/** `orch notify test NAME` */
export async function notifyTest(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const test = await client.write("POST /v1/receivers/{name}/test", { name });
  if (json) return printJson(test);
  if (quiet) return print(name);
  noteTest(name, test);
}

/** `orch notify rm NAME` */
export async function notifyRm(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const written = await client.remove("/v1/receivers/{name}", { name });
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(`Receiver ${name} was removed.`);
}

/** `orch notify mute DURATION [NAME]` */
export async function notifyMute(
  { client, json, quiet }: CommandContext,
  duration: string,
  receiver: string | undefined,
): Promise<void> {
  const forMs = readDurationMs(duration, 0, 30 * DAY_MS);
  const written = await client.write("POST /v1/mute", { body: { receiver, forMs } });
  if (json) return printJson(written);
  if (quiet) return;
  const who = receiver === undefined ? "All receivers are" : `${receiver} is`;
  note(
    forMs === 0
      ? `${who} no longer muted.`
      : `${who} muted for ${shortDuration(forMs)}. To end that, give the duration 0.`,
  );
}
