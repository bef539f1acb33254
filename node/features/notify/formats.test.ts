import * as fc from "fast-check";
import { expect, test } from "vitest";
import { about, advice } from "../../../conditions/condition.ts";
import { newsOf } from "../../../conditions/notifications.ts";
import { isPlain } from "../../../lib/plain.ts";
import { checkOutput } from "../../../runtime/health-check.ts";
import { readReceiver } from "./address.ts";
import { httpMessage, textOf, titleOf } from "./formats.ts";

const MARKUP = ["<!channel>", "<@U1>", "@everyone", "```", "`", "&", "\r\nBcc: a@b", "\u001B[2J"];
const texts = fc
  .array(fc.oneof(fc.constantFrom(...MARKUP, "«", "»", "é".repeat(700), "😀"), fc.string()))
  .map((parts) => parts.join(""));

function messageOf(summary: string, cause: string, count = 1) {
  const diagnosis = advice("Run the check", "exec", "t", "--", "login", "hunter2");
  const draft = { code: "unhealthy", severity: "critical", summary, cause, diagnosis } as const;
  const conditions = about(
    "service",
    "j.web",
    Array.from({ length: count }, () => draft),
  );
  return { ...newsOf(conditions, [], 0), id: "c-7", dateMs: 0, cluster: "c", sender: "one" };
}

test("any text stays text, within the limits of each service, and keeps the id", async () => {
  const counts = fc.integer({ min: 1, max: 14 });
  const property = fc.property(texts, texts, counts, (summary, cause, count) => {
    const message = messageOf(summary, cause, count);
    expect(isPlain(titleOf(message))).toBe(true);
    expect(textOf(message).split("\n").every(isPlain)).toBe(true);
    const slack = JSON.parse(httpMessage("slack", message).body);
    expect(slack).toMatchObject({ mrkdwn: false, text: expect.stringMatching(/^[^<>]*c-7$/u) });
    const discord = JSON.parse(httpMessage("discord", message).body);
    expect(discord.content).toMatch(/^```\n[^`]*c-7\n```$/u);
    expect(discord.content.length).toBeLessThanOrEqual(2_000);
    expect(discord.allowed_mentions).toEqual({ parse: [] });
    const ntfy = httpMessage("ntfy", message);
    expect(Buffer.byteLength(ntfy.body)).toBeLessThan(4_096);
    expect(ntfy.headers["title"]).toMatch(/^=\?UTF-8\?B\?[\w+/=]+\?=$/u);
  });
  await fc.assert(property);
});

test("neither the output nor the command of a user's check leaves the cluster", async () => {
  const property = fc.property(texts, fc.nat(1), (before, cut) => {
    const cause = `its health check fails: ${checkOutput(1, `${before}hunter2`)}`;
    const { body } = httpMessage(
      "json",
      messageOf("j.web is down", cause.slice(0, cause.length - cut)),
    );
    expect(body).not.toContain("hunter");
    expect(body).toContain("its health check fails: exit code 1");
  });
  await fc.assert(property);
});

test("output that an earlier release has stored without marks is left out too", () => {
  const causes = ["hook 1 exited with code 3: hunter2", "its check fails: exit code 1: hunter2"];
  for (const cause of causes) expect(textOf(messageOf("s", cause))).not.toContain("hunter2");
});

test.each([
  ["https://hooks.slack.com/services/T/B/x", "slack", "hooks.slack.com"],
  ["https://discord.com/api/webhooks/1/x", "discord", "discord.com"],
  ["https://:tk_x@ntfy.sh/topic", "ntfy", "ntfy.sh"],
  ["https://hc-ping.com/x", "heartbeat", "hc-ping.com"],
  ["http://[::1]:8080/notdiscord.com?key=x", "json", "[::1]:8080"],
])("%s is of the kind %s", (url, kind, host) => {
  expect(readReceiver({ url }).settings).toMatchObject({ kind, host });
});

test.each([
  ["smtps://me%40a.test:p%23@mail.test", "me@a.test"],
  ["smtp://apikey:p@mail.test", "ops@b.test"],
])("e-mail through %s comes from %s", (url, from) => {
  expect(readReceiver({ url, to: ["ops@b.test"] }).address.from).toBe(from);
});

test.each([
  { url: "" },
  { url: "hunter2" },
  { url: "ftp://hunter2" },
  { url: "https://a.test/hunter2 x" },
  { url: "https://me:12#hunter2@a.test" },
  { url: "https://me:hunter2%@a.test" },
  { url: "smtp://me:12/hunter2@a.test", to: ["a@b"] },
  { url: "smtp://me:hunter2@a.test" },
  { url: "https://a.test/hunter2", to: ["a@b"] },
  { url: "https://a.test/hunter2", kind: "email" },
  { url: "https://me:hunter2@ntfy.sh/" },
] as const)("%j is refused without repeating the address", (input) => {
  expect(() => readReceiver(input)).toThrow(/^(?!.*hunter2)(?:The address|E-mail|Only e-mail)/u);
});

test.for([
  ["j", "Version 2 failed. The rollback covers web.", 1],
  ["j", "Version 3 failed. The rollback covers web.", 2],
  ["k", "Version 2 failed. The rollback covers web.", 2],
] as const)("beside a problem of %s with %j, people read %i problems", ([job, cause, count]) => {
  const common = { severity: "warning", summary: "Failed", remedy: null, diagnosis: null } as const;
  const subject = { kind: "job", name: "j" } as const;
  const problems = [
    { ...common, subject, code: "deployment-failed", cause: "Version 2 failed." },
    ...about("job", job, [{ ...common, code: "update-rolled-back", cause }]),
  ];
  const message = { ...messageOf("", ""), ...newsOf(problems, [], 0) };
  expect(textOf(message).match(/^warning:/gm)).toHaveLength(count);
  expect(textOf(message)).toContain(cause);
  expect(titleOf(message).includes("1 more")).toBe(count === 2);
  expect(JSON.parse(httpMessage("json", message).body).problems).toHaveLength(2);
});
