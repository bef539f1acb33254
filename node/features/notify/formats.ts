import { jobOf } from "../../../conditions/condition.ts";
import { isoTime } from "../../../lib/time.ts";
import { shellLine } from "../../../lib/shell.ts";
import { counted } from "../../../lib/words.ts";
import type { News, Notification } from "../../../state/receivers.ts";
import type { Address } from "./address.ts";

/* Writes a notification for each kind of receiver. No receiver may read a part of it as markup. */

const MAX_TITLE_LENGTH = 200;
/** Slack advises 4,000 characters. ntfy takes 4,096 bytes, and Discord 2,000 characters. */
const MAX_BYTES = { slack: 3_900, ntfy: 3_900, discord: 1_900 } as const;
/** Discord's flag that keeps it from fetching the links in a message. */
const SUPPRESS_EMBEDS = 4;

export interface Message extends Notification {
  readonly cluster: string;
  /** The name of the node that sends it. */
  readonly sender: string;
}

export interface HttpMessage {
  readonly method: "GET" | "POST";
  readonly query?: Readonly<Record<string, string>>;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

type Status = "critical" | "warning" | "resolved" | "info" | "test";

/** Only a test is empty. */
function statusOf({ problems, resolved, notes }: News): Status {
  if (problems.some(({ severity }) => severity === "critical")) return "critical";
  if (problems.length > 0) return "warning";
  if (resolved.length > 0) return "resolved";
  return notes === undefined ? "test" : "info";
}

/** People need not read of a failed deployment if the update's condition has the same cause. */
function withoutRepeats(news: News): News {
  const updates = news.problems.filter(({ code }) =>
    ["update-rolled-back", "update-paused"].includes(code),
  );
  const problems = news.problems.filter(
    (each) =>
      each.code !== "deployment-failed" ||
      !updates.some((other) => jobOf(other) === jobOf(each) && other.cause.includes(each.cause)),
  );
  return { ...news, problems };
}

export function titleOf(message: News): string {
  const { problems, resolved, moreProblems, moreResolved } = withoutRepeats(message);
  const others = resolved.length > 0 ? resolved : message.notes?.map((summary) => ({ summary }));
  const [[first, ...rest], more] =
    problems.length > 0 ? [problems, moreProblems] : [others ?? [], moreResolved];
  if (first === undefined) return "[orch] test: this receiver works";
  const further = rest.length + more === 0 ? "" : ` (and ${rest.length + more} more)`;
  const summary = first.summary.slice(0, MAX_TITLE_LENGTH).toWellFormed();
  return `[orch] ${statusOf(message)}: ${summary}${further}`;
}

/** If the text would have more than `maxBytes`, its end is cut off. The last line always stays. */
export function textOf(message: Message, maxBytes = Infinity): string {
  const { problems, resolved, moreProblems, moreResolved, ongoing } = withoutRepeats(message);
  const ends = resolved.map(({ summary }) => `resolved: ${summary}`);
  const parts = [
    ...problems.map(({ severity, summary, cause, remedy, diagnosis }) => {
      const commands = [remedy, diagnosis].flatMap((each) =>
        each === null ? [] : `${each.purpose}: orch ${shellLine(each.arguments)}`,
      );
      return [`${severity}: ${summary}`, cause, ...commands].join("\n  ");
    }),
    moreProblems === 0 ? "" : `\`orch status\` shows ${counted(moreProblems, "more problem")}.`,
    [...ends, ...(moreResolved === 0 ? [] : [`resolved: ${moreResolved} more`])].join("\n"),
    message.notes?.join("\n") ?? "",
    ongoing === 0 ? "" : `Still open: ${counted(ongoing, "earlier problem")}.`,
  ];
  const last = `${isoTime(message.dateMs)}, from node ${message.sender}, message ${message.id}`;
  const text = parts.map((part) => part && `${part}\n\n`).join("");
  if (Buffer.byteLength(text + last) <= maxBytes) return text + last;
  const end = `…\n\`orch status\` shows the rest.\n\n${last}`;
  const room = new Uint8Array(Math.max(0, maxBytes - Buffer.byteLength(end)));
  return text.slice(0, new TextEncoder().encodeInto(text, room).read) + end;
}

export function httpMessage(
  kind: Exclude<Address["kind"], "email">,
  message: Message,
): HttpMessage {
  const [title, status] = [titleOf(message), statusOf(message)];
  const whole = (maxBytes: number): string =>
    `${title}\n\n${textOf(message, maxBytes - Buffer.byteLength(title))}`;
  switch (kind) {
    case "heartbeat":
      return { method: "GET", headers: {}, body: "" };
    case "json": {
      const { dateMs, ...rest } = message;
      const body = { ...rest, time: isoTime(dateMs), status, title, text: textOf(message) };
      return posted(body, { "idempotency-key": message.id });
    }
    case "slack": {
      // All of Slack's mentions and links begin with "<".
      const text = whole(MAX_BYTES.slack)
        .replaceAll("&", "&amp;")
        .replaceAll("<", "&lt;")
        .replaceAll(">", "&gt;");
      return posted({ text, mrkdwn: false, unfurl_links: false, unfurl_media: false });
    }
    case "discord": {
      // Only a backtick could end the block, in which Discord reads no markup.
      const content = `\`\`\`\n${whole(MAX_BYTES.discord).replaceAll("`", "'")}\n\`\`\``;
      const body = { content, allowed_mentions: { parse: [] }, flags: SUPPRESS_EMBEDS };
      // Without `wait`, Discord also accepts a message that it does not store.
      return { ...posted(body), query: { wait: "true" } };
    }
    case "ntfy": {
      const headers = {
        "content-type": "text/plain; charset=utf-8",
        title: `=?UTF-8?B?${Buffer.from(title).toString("base64")}?=`,
        priority: status === "critical" ? "high" : "default",
      };
      return { method: "POST", headers, body: textOf(message, MAX_BYTES.ntfy) };
    }
  }
}

function posted(body: object, headers: HttpMessage["headers"] = {}): HttpMessage {
  const json = { "content-type": "application/json" };
  return { method: "POST", headers: { ...json, ...headers }, body: JSON.stringify(body) };
}
