import { expect, test } from "vitest";
import { faultOf, messageOf } from "./errors.ts";

test("a timeout is no bug, but another unexpected error is", () => {
  const timeout = new DOMException("late", "TimeoutError");
  const wrapped = Object.assign(new Error("aborted", { cause: timeout }), { name: "AbortError" });
  const codes = [timeout, wrapped, new TypeError("wrong")].map((error) => faultOf(error).code);
  expect(codes).toEqual(["unknown", "unknown", "bug"]);
});

test("a failure at several addresses names each reason", () => {
  const reasons = ["connect ETIMEDOUT 192.0.2.1:443", "connect ENETUNREACH 2001:db8::1:443"];
  const errors = reasons.map((reason) => new Error(reason));
  expect(messageOf(new AggregateError(errors))).toBe(reasons.join(", "));
  expect(messageOf(new AggregateError(errors, "All have failed"))).toBe("All have failed");
});
