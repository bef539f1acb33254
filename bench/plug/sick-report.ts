import type { Sickness } from "../../test/fixtures/servers/sickness.ts";
import { isBad, outageOf } from "../../test/fixtures/shop/outage.ts";
import type { Visit } from "../../test/fixtures/shop/visitors.ts";
import { say } from "../runtime/machine.ts";

export const TARGETS = ["holder", "other"] as const;

export interface Case {
  readonly fault: Sickness;
  readonly target: (typeof TARGETS)[number];
  /** False for a release, which is only there for comparison. */
  readonly hasGoals: boolean;
}

export const GOAL_MS = { pages: 20_000, named: 60_000 } as const;
export const DEGRADED: string = "node-degraded";

/** The first time that the status had this code for this node. */
export interface Sighting {
  readonly name: string;
  readonly code: string;
  readonly text: string;
  readonly atMs: number;
}

export interface Findings {
  /** The sick server. */
  readonly name: string;
  readonly hasPrimary: boolean;
  /** When the fault began and ended. */
  readonly fromMs: number;
  readonly untilMs: number;
  readonly visits: readonly Visit[];
  readonly seen: readonly Sighting[];
  /** Null if the shop could not list its orders. */
  readonly lost: number | null;
  readonly doubled: number | null;
}

/** A release cannot say "degraded", and a node without a disk may really end. */
export function isNamed(which: Case, name: string, seen: readonly Sighting[]): boolean {
  const mayEnd = which.fault === "read-only" || which.fault === "cpu" || !which.hasGoals;
  const codes = mayEnd ? [DEGRADED, "node-down"] : [DEGRADED];
  return seen.some((each) => each.name === name && codes.includes(each.code));
}

/** Prints a case. Returns false if it has goals, and misses one. */
export function report(which: Case, found: Findings): boolean {
  const { name, fromMs, untilMs, seen, lost, doubled } = found;
  const since = (atMs: number): string => `${((atMs - fromMs) / 1_000).toFixed(1)} s`;
  const between = (kind: Visit["kind"], firstMs: number, endMs: number): readonly Visit[] =>
    found.visits.filter((each) => each.kind === kind && each.atMs >= firstMs && each.atMs < endMs);
  const baseline = between("page", 0, fromMs);
  const early = between("page", fromMs, fromMs + GOAL_MS.pages);
  const late = between("page", fromMs + GOAL_MS.pages, untilMs);
  const lastBad = [...early, ...late].findLast(isBad);
  const own = seen.filter((each) => each.name === name && each.atMs <= untilMs);
  const inTime = own.filter(({ atMs }) => atMs - fromMs <= GOAL_MS.named);
  const blamed = seen.filter((each) => each.name !== name && each.code === DEGRADED);
  const goals = {
    pages: badShare(late) <= badShare(baseline),
    naming: isNamed(which, name, inTime),
    blame: blamed.length === 0,
    orders: lost === 0 && doubled === 0,
  };
  const missed = Object.entries(goals).flatMap(([goal, isMet]) => (isMet ? [] : [goal]));
  const verdict = missed.length === 0 ? ": goals met" : `: A GOAL IS MISSED (${missed.join(", ")})`;
  const role = which.target === "holder" ? "holder and manager" : "neither holder nor manager";
  const server = `${name} (${role}, ${found.hasPrimary ? "with" : "without"} the primary)`;
  say(`${which.fault} on ${server} for ${since(untilMs)}${which.hasGoals ? verdict : ""}`);
  say(`  pages before     ${textOf(baseline, "page")}`);
  say(`    first 20 s     ${textOf(early, "page")}`);
  say(`    afterwards     ${textOf(late, "page")}`);
  say(`    last bad one   ${lastBad === undefined ? "none" : `after ${since(lastBad.atMs)}`}`);
  const orders = textOf(between("order", fromMs, untilMs), "order");
  say(`  orders           ${orders}; ${lost ?? "?"} lost, ${doubled ?? "?"} doubled`);
  if (own.length === 0) say("  named            never");
  for (const { atMs, code, text } of own)
    say(`  named            after ${since(atMs)}, ${code}: ${text}`);
  if (blamed.length === 0) say("  others degraded  none");
  for (const each of blamed)
    say(`  others degraded  ${each.name} after ${since(each.atMs)}: ${each.text}`);
  return !which.hasGoals || missed.length === 0;
}

function badShare(visits: readonly Visit[]): number {
  return visits.filter(isBad).length / Math.max(1, visits.length);
}

function textOf(all: readonly Visit[], kind: Visit["kind"]): string {
  const { failed, slow, visits } = outageOf(all, kind);
  return `${failed} of ${visits} failed, ${slow} were slow`;
}
