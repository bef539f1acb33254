import { expect, test } from "vitest";
import type { DomainView } from "../contract/ingress.ts";
import { domainView, jobView } from "../test/fixtures/views.ts";
import { Clock } from "./condition.ts";
import { jobConditions } from "./jobs.ts";
import {
  type ErrorWatch,
  judgeErrors,
  recentErrors,
  serverErrorDrafts,
  type Step,
  stepOf,
} from "./server-errors.ts";

const ROUTE = { domain: "shop.test", path: "/" };

const NO_ERRORS: ErrorWatch = { failing: new Map(), unservedAtMs: new Map() };

type Traffic = (
  second: number,
) => readonly [requests: number, errors: number, abandoned?: number, timedOut?: number];

/** Looks every five seconds for 20 minutes. Returns the seconds at which the verdict changes. */
function changes(
  traffic: Traffic,
  stateAt: (second: number) => DomainView["state"] = () => "serving",
  newManagerAt = -1,
  newProxyAt = -1,
): readonly number[] {
  const steps: Step[] = [];
  const seconds: number[] = [];
  let watch = NO_ERRORS;
  for (let second = 0; second < 1_200; second += 5) {
    const [[requests, errors, abandoned = 0, timedOut = 0], atMs] = [
      traffic(second),
      second * 1_000,
    ];
    if (second === newProxyAt) steps.length = 0;
    const step = stepOf({ atMs, requests, errors }, abandoned, timedOut);
    if (step.requests > 0) steps.push(step);
    const recent = recentErrors("shop.test", steps, atMs);
    const views = [domainView({ ...ROUTE, state: stateAt(second) })];
    const working = steps.slice(-1).map((last) => ["shop.test", atMs - last.atMs] as const);
    const before = second === newManagerAt ? NO_ERRORS : watch;
    const judged = judgeErrors(before, views, recent ? { errors: [recent] } : { working }, atMs);
    watch = judged.watch;
    const isFailing = judged.routes[0]?.serverErrors !== undefined;
    if (isFailing !== (seconds.length % 2 === 1)) seconds.push(second);
  }
  return seconds;
}

const TRICKLE: Traffic = (second) => (second % 20 === 0 && second <= 400 ? [1, 1] : [0, 0]);
const OUTAGE: Traffic = (second) => [100, second >= 100 && second < 200 ? 100 : 0];
const HANG: Traffic = (second) => (second < 200 ? [16, 0, 15, 13] : [3, 0, 3, 0]);
const DESERTED: Traffic = (second) => (second >= 150 && second < 600 ? [0, 0] : OUTAGE(second));
const RELAPSE: Traffic = (second) => (second === 220 ? [100, 1] : OUTAGE(second));

test.each<[string, Traffic]>([
  ["one stray error on a quiet route", (second) => (second === 100 ? [1, 1] : [0, 0])],
  ["one burst, as when a task dies", (second) => [100, second >= 100 && second < 110 ? 100 : 0]],
  ["a burst among rare errors", (second) => [100, second >= 100 && second < 110 ? 100 : 1]],
  ["a scanner that finds an error now and then", () => [200, 6]],
  ["one impatient visitor", () => [4, 0, 4, 0]],
  ["long polls that their clients end", () => [30, 0, 30, 2]],
  ["pages that each abandon a long poll", () => [40, 0, 20, 20]],
])("%s is no condition", (_name, traffic) => {
  expect(changes(traffic)).toEqual([]);
});

test("lasting errors are a condition, which ends soon after them", () => {
  expect(changes(OUTAGE)).toEqual([115, 210]);
});

test("a new manager comes to the same verdict at once", () => {
  expect(changes(OUTAGE, undefined, 150)).toEqual([115, 210]);
});

test("neither a stray error nor a new manager reports an outage that has ended", () => {
  expect([changes(RELAPSE), changes(RELAPSE, undefined, 200)]).toEqual([
    [115, 210],
    [115, 200],
  ]);
});

test("a quiet route stays failing between its visitors, and until one succeeds", () => {
  expect(changes((second) => (second === 900 ? [1, 0] : TRICKLE(second)))).toEqual([180, 900]);
});

test("requests without an answer are a condition, which a last impatient visitor keeps", () => {
  expect(changes((second) => (second >= 100 && second < 800 ? HANG(second) : [16, 0]))).toEqual([
    115, 800,
  ]);
});

test("the loss of the proxy ends nothing, until another one has seen the route work", () => {
  expect(changes(DESERTED, undefined, -1, 150)).toEqual([115, 600]);
});

test("a share that wavers around the threshold does not flap", () => {
  expect(changes((second) => [100, second % 200 < 100 ? 12 : 7])).toEqual([15]);
});

test.each(["failing", "stopped"] as const)("a %s route gets no second condition", (state) => {
  const stateAt = (second: number) => (second >= 100 && second < 195 ? state : "serving");
  expect(changes(OUTAGE, stateAt)).toEqual([]);
});

test("the routes of a service share one condition, which names the worst", () => {
  const routes = [
    domainView({ ...ROUTE, serverErrors: { errors: 10, requests: 20, quietMs: 11_400 } }),
    domainView({
      ...ROUTE,
      path: "/api",
      serverErrors: { errors: 30, requests: 90, quietMs: 14_000 },
    }),
  ];
  expect([...serverErrorDrafts("shop.web", routes)]).toMatchObject([
    {
      code: "server-errors",
      cause: expect.stringMatching(/30 of the last 90 requests for shop.test\/api.* 11 s ago/),
      diagnosis: { arguments: ["domain", "logs", "shop.test", "--status", "5xx"] },
    },
  ]);
});

test.for([
  ["a good version", { hasFailed: false }, undefined],
  ["a version that has just failed", {}, ["rollback", "hello"]],
  ["a version that failed yesterday", { deployedAtMs: -86_400_000 }, undefined],
  ["a version that has changed the database", { delicate: ["db"] }, undefined],
] as const)("the errors of %s get the right remedy", ([, more, remedy]) => {
  const job = jobView();
  const owner = { job: job.name, service: job.services[0]?.name ?? "" };
  const routes = [domainView({ ...owner, state: "serving", failedProbe: 500 })];
  const facts = { job, tasks: [], routes, hasFailed: true, deployedAtMs: 0, ...more };
  const errors = jobConditions(facts, new Clock(0)).filter(({ code }) => code === "server-errors");
  expect(errors.map((each) => each.remedy?.arguments)).toEqual([remedy]);
});
