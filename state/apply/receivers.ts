import { fault, orNull } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import { didYouMean } from "../../lib/suggest.ts";
import type { CommandOf } from "../command.ts";
import { isReceiverName, RECEIVER_PREFIX } from "../names.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../outcome.ts";
import {
  awaitsImages,
  MAX_OUTBOX,
  MAX_RECEIVERS,
  type Receiver,
  SETTINGS_LABEL,
  takesNotifications,
} from "../receivers.ts";
import { MAX_NOTES, receiverSettingsSchema } from "../schemas/receiver.ts";
import { blank, type Change, type Tables } from "../tables/tables.ts";
import { predates } from "../replay-rules.ts";

const FRESH = {
  mutedUntilMs: 0,
  revision: 0,
  told: [],
  deployments: [],
  outbox: [],
  deliveredAtMs: null,
} as const;

/** Applies a command for a secret. If that is a receiver's address, the receiver follows it. */
export function withReceiver(
  tables: Tables,
  command: CommandOf<"secret-put" | "secret-restore" | "secret-remove">,
  apply: () => Outcome,
): Outcome {
  if (predates(tables.cluster.featureLevel, "reserved-secrets") || !isReceiverName(command.name))
    return apply();
  const [name, { rows }] = [command.name.slice(RECEIVER_PREFIX.length), tables.receivers];
  if (command.kind === "secret-remove") {
    const outcome = rows.has(name) ? apply() : noSuchReceiver(tables, name);
    if (outcome.kind === "done") tables.receivers.remove(name);
    return outcome;
  }
  const label = orNull(() => parseJson(command.labels?.[SETTINGS_LABEL] ?? ""));
  const settings = receiverSettingsSchema.safeParse(label).data;
  if (settings === undefined)
    return refused(fault("invalid", `Receiver ${name} has no settings`, "Use `orch notify add`."));
  if (!rows.has(name) && rows.size >= MAX_RECEIVERS) {
    const message = `A cluster has at most ${MAX_RECEIVERS} receivers`;
    return refused(fault("too-large", message, "Remove one with `orch notify rm`."));
  }
  const outcome = apply();
  const old = rows.get(name);
  const kept = old !== undefined && settings.kind !== "heartbeat" ? old : FRESH;
  const { topics: _replaced, ...rest } = { topics: [], ...kept };
  if (outcome.kind === "done") tables.receivers.put({ ...rest, ...settings, name, failure: null });
  return outcome;
}

function noSuchReceiver(tables: Tables, name: string): Outcome {
  const hint = didYouMean(name, tables.receivers.rows.keys(), "orch notify ls");
  return refused(fault("not-found", `There is no receiver "${name}"`, hint, { receiver: name }));
}

export function applyReceiverMute(
  tables: Tables,
  { receiver, forMs }: CommandOf<"receiver-mute">,
  change: Change,
): Outcome {
  const { rows } = tables.receivers;
  if (receiver !== null && !rows.has(receiver)) return noSuchReceiver(tables, receiver);
  const chosen = [...rows.values()].filter(
    ({ name, kind }) => kind !== "heartbeat" && name === (receiver ?? name),
  );
  if (chosen.length === 0) {
    const hint = "A heartbeat is never muted, because its silence would raise an alarm.";
    return refused(fault("conflict", "There is no receiver that can be muted", hint));
  }
  for (const row of chosen) {
    tables.receivers.put({ ...row, mutedUntilMs: forMs === 0 ? 0 : change.timeMs + forMs });
    const message = `receiver ${row.name} is ${forMs === 0 ? "no longer muted" : "muted"}`;
    change.events.push({ ...blank(change, "cluster"), message });
  }
  return CHANGED;
}

export function applyReceiverDelivery(
  tables: Tables,
  { receiver, id, failure }: CommandOf<"receiver-delivery">,
  change: Change,
): Outcome {
  const row = tables.receivers.rows.get(receiver);
  if (row === undefined || (row.outbox[0]?.id ?? null) !== id) return UNCHANGED;
  const done = failure === null && { outbox: row.outbox.slice(1), deliveredAtMs: change.timeMs };
  tables.receivers.put({ ...row, ...done, failure });
  return CHANGED;
}

export function applyReceiverTold(
  tables: Tables,
  { receiver, subject, code, severity, summary }: CommandOf<"receiver-told">,
  { timeMs: atMs }: Change,
): Outcome {
  const row = tables.receivers.rows.get(receiver);
  if (row === undefined) return UNCHANGED;
  const old = row.told.find((each) => each.code === code);
  const relapses = old === undefined ? 0 : old.relapses + Number(!old.isOpen);
  const entry = { subject, code, severity, summary, isOpen: true, atMs, relapses, run: null };
  const told = [entry, ...row.told.filter((each) => each !== old)];
  tables.receivers.put({ ...row, told, revision: row.revision + 1 });
  return CHANGED;
}

/** The node that has reported the lost quorum forgets that when a recovery restarts it. */
export function noteRecovery(tables: Tables, change: Change): void {
  const subject = { kind: "cluster", name: "" } as const;
  const summary = "The cluster had no quorum, and was recovered";
  const lost = { subject, code: "no-quorum", severity: "critical", summary } as const;
  for (const receiver of Array.from(tables.receivers.rows.keys()))
    applyReceiverTold(tables, { kind: "receiver-told", receiver, ...lost }, change);
}

export function applyNotify(
  tables: Tables,
  { receiver, revision, told, deployments, news }: CommandOf<"notify">,
  change: Change,
): Outcome {
  const row = tables.receivers.rows.get(receiver);
  if (row?.revision !== revision || !takesNotifications(row, change.timeMs)) return UNCHANGED;
  const { clusterId, dateOffsetMs } = tables.cluster;
  const [id, dateMs] = [`${clusterId}-${change.index}`, change.timeMs + dateOffsetMs];
  tables.receivers.put({
    ...row,
    revision: revision + 1,
    told,
    deployments: row.deployments.slice(deployments),
    ...(row.notes && { notes: row.notes.slice(news.notes?.length ?? 0) }),
    outbox: [...row.outbox, { ...news, id, dateMs }],
  });
  return CHANGED;
}

/** Keeps a failure for the receivers, because the job's next deployment replaces its record. */
export function noteFailedDeployment(
  tables: Tables,
  failed: Receiver["deployments"][number],
  { timeMs }: Change,
): void {
  for (const row of Array.from(tables.receivers.rows.values()))
    if (takesNotifications(row, timeMs) && row.deployments.length < MAX_OUTBOX)
      tables.receivers.put({ ...row, deployments: [...row.deployments, failed] });
}

export function noteSuccess(tables: Tables, line: string, { timeMs }: Change): void {
  for (const row of Array.from(tables.receivers.rows.values()))
    if (takesNotifications(row, timeMs) && row.topics?.includes("deployments"))
      tables.receivers.put(withNotes(row, [line]));
}

export function applyReceiverImages(
  tables: Tables,
  { notes }: CommandOf<"receiver-images">,
  { timeMs }: Change,
): Outcome {
  const due = [...tables.receivers.rows.values()].filter((row) => awaitsImages(row, timeMs));
  for (const row of due) tables.receivers.put({ ...withNotes(row, notes), imagesAtMs: timeMs });
  return due.length === 0 ? UNCHANGED : CHANGED;
}

function withNotes(row: Receiver, lines: readonly string[]): Receiver {
  const added = lines.map((line) => line.slice(0, 1_000).toWellFormed());
  return { ...row, notes: [...(row.notes ?? []), ...added].slice(0, MAX_NOTES) };
}
