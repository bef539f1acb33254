import { z } from "zod";
import { RECEIVER_KINDS, RECEIVER_TOPICS } from "../names.ts";
import { deploymentFailureSchema } from "./jobs/deployment.ts";
import { countSchema } from "./ids.ts";
import { since } from "./levels.ts";

const text = z.string();
const DAY_MS = 86_400_000;

/** All of a receiver that is no secret. */
export const receiverSettingsSchema = z.object({
  kind: z.enum(RECEIVER_KINDS),
  host: text.max(300),
  /** How long a problem must last. For a heartbeat, the time between two requests. */
  delayMs: z.int().min(1_000).max(DAY_MS),
  /** What it hears of besides problems. */
  topics: since(5, z.array(z.enum(RECEIVER_TOPICS)).optional()),
});

export const MAX_NOTES = 20;
/** Lines that report no problem. */
const notes = z.array(text.max(1_000)).max(MAX_NOTES);

const subject = z.object({ kind: z.enum(["cluster", "node", "job", "service"]), name: text });
const advice = z.object({ purpose: text, arguments: z.array(text) }).nullable();
const headline = { subject, code: text, severity: z.enum(["critical", "warning"]), summary: text };

/** A problem of which a receiver was told. */
export const toldSchema = z.object({
  ...headline,
  /** False once the receiver was told of its end. */
  isOpen: z.boolean(),
  /** When the receiver was last told of it. */
  atMs: countSchema,
  /** How often it has come back soon after its end. */
  relapses: countSchema,
  /** The number of the failed run, if it is about a schedule. */
  run: countSchema.nullable(),
});

export const newsSchema = z.object({
  problems: z.array(z.object({ ...headline, cause: text, remedy: advice, diagnosis: advice })),
  resolved: z.array(z.object(headline)),
  /** How many did not fit into the two lists. */
  moreProblems: countSchema,
  moreResolved: countSchema,
  /** How many problems of earlier notifications go on. */
  ongoing: countSchema,
  notes: since(5, notes.optional()),
});

export const notificationSchema = newsSchema.extend({ id: text, dateMs: z.int() });

export const receiverSchema = receiverSettingsSchema.extend({
  name: text,
  mutedUntilMs: countSchema,
  /** Rises with each change of `told`, so that a step from an older state changes nothing. */
  revision: countSchema,
  told: z.array(toldSchema),
  /** The failed deployments that no notification has yet. */
  deployments: z.array(deploymentFailureSchema.extend({ job: text, version: countSchema })),
  /** The notes that no notification has yet. */
  notes: since(5, notes.optional()),
  /** When the images were last checked for it. */
  imagesAtMs: since(5, countSchema.optional()),
  /** The notifications that the receiver has yet to accept, the oldest first. */
  outbox: z.array(notificationSchema),
  deliveredAtMs: countSchema.nullable(),
  /** Why the last delivery has failed. */
  failure: text.nullable(),
});

export const muteMsSchema = countSchema.max(30 * DAY_MS);

export const receiverUserCommands = [
  /** `receiver` null means all. `forMs` 0 ends a mute. */
  z.object({ kind: z.literal("receiver-mute"), receiver: text.nullable(), forMs: muteMsSchema }),
  /** What has come of a delivery. `id` is null for a heartbeat. */
  z.object({
    kind: z.literal("receiver-delivery"),
    receiver: text,
    id: text.nullable(),
    failure: text.max(500).nullable(),
  }),
  /** A log holder has told the receiver of a problem while nobody could write to the log. */
  z.object({ kind: z.literal("receiver-told"), receiver: text, ...headline }),
  /** The result of the weekly check of images, for the receivers that are due to get one. */
  since(5, z.object({ kind: z.literal("receiver-images"), notes })),
] as const;

/** Queues a notification. It has the first `deployments` of the receiver's failed ones. */
export const notifyCommandSchema = z.object({
  kind: z.literal("notify"),
  receiver: text,
  revision: countSchema,
  told: z.array(toldSchema),
  deployments: countSchema,
  news: newsSchema,
});
