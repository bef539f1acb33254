import { z } from "zod";
import { RECEIVER_NAME, RECEIVER_NAME_RULE } from "../state/names.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import { muteMsSchema, receiverSettingsSchema } from "../state/schemas/receiver.ts";
import { count, shape, time, writeSchema } from "./common.ts";
import { listOf, one, read, write } from "./route.ts";

const text = z.string();
const { kind, host, delayMs, topics } = receiverSettingsSchema.shape;
const mailbox = text
  .max(254)
  .regex(
    /^[\w.!#$%&'*+/=?^`{|}~-]+@[\w.-]+$/u,
    "must be an e-mail address, such as ops@example.com",
  );

export const receiverViewSchema = shape("Receiver", {
  name: text,
  kind,
  host: host.describe("The rest of the address is a secret"),
  delayMs: delayMs.describe("How long a problem must last, or the time between two heartbeats"),
  topics: topics.describe("What it hears of besides problems"),
  mutedUntil: time.nullable(),
  waiting: count.describe("The messages that it has yet to get"),
  deliveredAt: time.nullable().describe("When it last got a message that was no test"),
  failure: text.nullable().describe("Why the last delivery has failed"),
});
export interface ReceiverView extends DataOf<typeof receiverViewSchema> {}

export const receiverInputSchema = z.strictObject({
  url: text.max(4_096),
  kind: kind.optional().describe("By default it follows from the address"),
  to: z.array(mailbox).min(1).max(20).optional().describe("Needed for e-mail"),
  from: mailbox.optional().describe("For e-mail. By default the login, or else the first `to`"),
  delayMs: delayMs.optional().describe("By default 30 s, and 60 s for a heartbeat"),
  topics: topics.describe("Successful deployments, and a weekly list of outdated images"),
  skipsTest: z.boolean().optional(),
});
export interface ReceiverInput extends DataOf<typeof receiverInputSchema> {}

const testSchema = shape("ReceiverTest", {
  sender: text.describe("The name of the node that has sent the message"),
  unasked: z.array(text).describe("The log holders that did not say whether they reach it"),
});
export interface ReceiverTestView extends DataOf<typeof testSchema> {}

const putSchema = shape("ReceiverPut", { ...writeSchema.shape, test: testSchema.nullable() });

const params = z.strictObject({ name: text.regex(RECEIVER_NAME, RECEIVER_NAME_RULE) });

export const RECEIVER_ROUTES = {
  listReceivers: read({
    path: "/v1/receivers",
    summary: "Lists the receivers of notifications, without their addresses",
    answer: listOf(receiverViewSchema),
  }),
  putReceiver: write({
    method: "PUT",
    path: "/v1/receivers/{name}",
    summary: "Adds or replaces a receiver, if it accepts a test message",
    params,
    body: receiverInputSchema,
    answer: one(putSchema),
    faults: ["too-large", "key-missing", "unreachable"],
  }),
  deleteReceiver: write({
    method: "DELETE",
    path: "/v1/receivers/{name}",
    summary: "Removes a receiver with the messages that it has yet to get",
    params,
    faults: ["not-found"],
  }),
  testReceiver: write({
    method: "POST",
    path: "/v1/receivers/{name}/test",
    summary: "Sends a test message, and checks that every log holder reaches the receiver",
    params,
    answer: one(testSchema),
    faults: ["not-found", "key-missing", "unreachable"],
  }),
  muteReceivers: write({
    method: "POST",
    path: "/v1/mute",
    summary: "Mutes one receiver or all for a time; 0 ends a mute",
    body: z.strictObject({ receiver: text.max(100).optional(), forMs: muteMsSchema }),
    faults: ["not-found", "conflict"],
  }),
};
