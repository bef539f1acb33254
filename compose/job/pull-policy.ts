import { parseDurationMs } from "../../lib/duration.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { quote } from "../document/tree.ts";
import {
  asksForNothing,
  bad,
  type Field,
  type Fields,
  ok,
  type Parsed,
  readParsed,
  warn,
} from "./reading.ts";

type Policy = Pick<ServiceSpec, "pull">;

const DAY_MS = 86_400_000;
const POLICIES: ReadonlyMap<string, Policy> = new Map<string, Policy>([
  ["missing", {}],
  ["if_not_present", {}],
  ["always", { pull: { kind: "always" } }],
  ["never", { pull: { kind: "never" } }],
  // Never pull, because an image of the same name in a registry may belong to a stranger.
  ["build", { pull: { kind: "never" } }],
  ["daily", refresh(DAY_MS)],
  ["weekly", refresh(7 * DAY_MS)],
]);

/** Reads `pull_policy` and `pull_refresh_after` of a service. */
export function readPullPolicy(reading: Reading, fields: Fields): Policy {
  const given = (key: string): Field | null => {
    const field = fields.get(key);
    return field === undefined || asksForNothing(field.tree) ? null : field;
  };
  const policy = given("pull_policy");
  const after = given("pull_refresh_after");
  const word = policy?.tree.kind === "scalar" ? policy.tree.value : null;
  const period = after && readParsed(reading, after, parsePeriod);
  if (word === "refresh") return period ?? refresh(0);
  if (after !== null)
    warn(reading, after, "pull_refresh_after is ignored", "Add `pull_policy: refresh`.");
  if (policy === null) return {};
  if (word === "build") {
    const hint = "Add `build` to the service, and submit the file with `orch run`.";
    warn(reading, policy, "nothing is built, so each node must have the image", hint);
  }
  return readParsed(reading, policy, parsePolicy) ?? {};
}

function parsePolicy(text: string): Parsed<Policy> {
  const known = POLICIES.get(text);
  if (known !== undefined) return ok(known);
  if (text.startsWith("every_")) return parsePeriod(text.slice("every_".length));
  const hint = `Write ${[...POLICIES.keys()].join(", ")}, refresh, or a period such as every_12h.`;
  return bad(`${quote(text)} is not a pull policy`, hint);
}

function parsePeriod(text: string): Parsed<Policy> {
  const inDays = text.replace(/^(\d{1,6})w/, (_, weeks: string) => `${Number(weeks) * 7}d`);
  const afterMs = parseDurationMs(inDays);
  if (afterMs !== null) return ok(refresh(afterMs));
  const hint = 'Write a number with a unit (s, m, h, d, w), such as "12h".';
  return bad(`${quote(text)} is not a duration`, hint);
}

function refresh(afterMs: number): Policy {
  return { pull: { kind: "refresh", afterMs } };
}
