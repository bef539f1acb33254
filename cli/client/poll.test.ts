import { expect, test } from "vitest";
import { type ErrorCode, fault, OrchError } from "../../lib/errors.ts";
import { followWork } from "../wait/follow.ts";
import { poll, type PollOptions } from "./poll.ts";

function failing(code: ErrorCode): Promise<never> {
  return Promise.reject(new OrchError(fault(code, code, "")));
}

/** Polls a cluster that gives these answers in turn, and repeats the last one. */
function wait(script: readonly (ErrorCode | "busy" | "done")[], options: PollOptions = {}) {
  let reads = 0;
  const read = async (): Promise<string> => {
    const next = script[Math.min(reads++, script.length - 1)] ?? "bug";
    return next === "busy" || next === "done" ? next : failing(next);
  };
  return poll(read, (view) => view === "done", { everyMs: 1, ...options });
}

test("a wait outlasts an election and a restart, and reports each silence", async () => {
  let silences = 0;
  const onSilence = (): void => {
    silences++;
  };
  expect(await wait(["no-manager", "busy", "unreachable", "done"], { onSilence })).toBe("done");
  expect(silences).toBe(2);
});

test("a refusal ends the wait, unless it counts as silence", async () => {
  await expect(wait(["unauthorized", "done"])).rejects.toThrow("unauthorized");
  expect(await wait(["unauthorized", "done"], { isSilence: () => true })).toBe("done");
});

test.each(["silenceMs", "limitMs"])("silence ends with its fault after %s", async (limit) => {
  const beganMs = performance.now();
  await expect(wait(["no-manager"], { [limit]: 20 })).rejects.toThrow("no-manager");
  expect(performance.now() - beganMs).toBeGreaterThanOrEqual(20);
});

test("silence counts from the last answer", async () => {
  const beganMs = performance.now();
  let answeredMs = beganMs;
  const read = async (): Promise<number> =>
    answeredMs > beganMs + 30 ? failing("unreachable") : (answeredMs = performance.now());
  await expect(poll(read, () => false, { silenceMs: 30, everyMs: 1 })).rejects.toThrow(OrchError);
  expect(performance.now() - answeredMs).toBeGreaterThanOrEqual(30);
});

test("the last answer is returned when the time is up", async () => {
  expect(await wait(["busy", "done"], { limitMs: 0 })).toBe("busy");
});

test.each([
  ["busy", async () => [{ key: "db", text: "copying" }], "unknown"],
  ["silent", () => failing("unreachable"), "unknown"],
  ["failed", async () => fault("unreachable", "", "It goes on."), "unreachable"],
])("work that is %s at --timeout", async (_, read, code) => {
  const work = followWork({ json: false, quiet: true, timeoutMs: 0 }, "It goes on.", read);
  await expect(work).rejects.toMatchObject({ fault: { code, hint: "It goes on." } });
});
