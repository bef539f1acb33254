import { plainRows, type TableDescriptor } from "./collections/table.ts";
import type { DataOf } from "./schemas/data-of.ts";
import {
  type newsSchema,
  type notificationSchema,
  receiverSchema,
  type receiverSettingsSchema,
  type toldSchema,
} from "./schemas/receiver.ts";

/** Somebody who hears of problems. Its address is a secret. See decision 0107. */
export interface Receiver extends DataOf<typeof receiverSchema> {}
export interface ReceiverSettings extends DataOf<typeof receiverSettingsSchema> {}
export interface Told extends DataOf<typeof toldSchema> {}
export interface News extends DataOf<typeof newsSchema> {}
export interface Notification extends DataOf<typeof notificationSchema> {}

export const RECEIVERS: TableDescriptor<string, Receiver> = {
  name: "receivers",
  keyOf: ({ name }) => name,
  format: plainRows<Receiver>(receiverSchema),
  hashedText: ({ name, revision, deployments, outbox, mutedUntilMs }) =>
    `${name} ${revision} ${deployments.length} ${outbox.length} ${mutedUntilMs}`,
};

export const MAX_RECEIVERS = 10;
/** With so many waiting notifications, a receiver's next one sums up what has happened since. */
export const MAX_OUTBOX = 20;
/** The label of a receiver's secret that has its settings. So a backup has both or neither. */
export const SETTINGS_LABEL = "settings";

export function takesNotifications({ kind, mutedUntilMs }: Receiver, timeMs: number): boolean {
  return kind !== "heartbeat" && mutedUntilMs <= timeMs;
}

const WEEK_MS = 7 * 86_400_000;

export function awaitsImages(row: Receiver, timeMs: number): boolean {
  const isDue = row.imagesAtMs === undefined || timeMs >= row.imagesAtMs + WEEK_MS;
  return isDue && row.topics?.includes("images") === true && takesNotifications(row, timeMs);
}
