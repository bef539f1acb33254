import { expect, test } from "vitest";
import { domainView, jobView, taskView } from "../test/fixtures/views.ts";
import { advice, Clock } from "./condition.ts";
import { judgeServices } from "./services-back.ts";

const AT = "2026-01-31T12:00:00.000Z";
const RECOVER = advice("Start from the copy", "volume", "recover", "hello_uploads");

/** The database has been back for ten seconds, and the web server has no task that runs. */
function outcomeWith(rescue: object) {
  const usual = jobView();
  const services = usual.services.flatMap((web) => [web, { ...web, name: "db", desired: 1 }]);
  const db = taskView({ service: "db", slot: "hello.db.1", startedAt: AT });
  const web = { ...taskView({ id: "2-0", state: "pending", node: null, startedAt: null }), rescue };
  const problem = {
    code: "route-no-task",
    message: "The service has no healthy task",
    hint: "",
  } as const;
  const routes = [domainView({ job: "hello", service: "web", state: "failing", problem })];
  const facts = { job: { ...usual, services }, tasks: [db, web], routes, monitorMs: new Map() };
  const replacement = {
    services: ["hello.db"],
    volumes: [],
    targets: [{ node: db.node ?? "", nodeName: "a", nodeStatus: "ready" as const }],
    finishedAt: AT,
  };
  return judgeServices(replacement, [facts], new Clock(Date.parse(AT) + 10_000));
}

test("a recovery names at once the other data that a route still waits for", () => {
  expect(outcomeWith({ text: "", remedy: RECOVER, isPassing: false })).toMatchObject({
    state: "failed",
    running: ["hello.db"],
    conditions: [{ summary: "hello.web is down", remedy: RECOVER }],
  });
});

test("a recovery waits while another one is under way for its route", () => {
  const outcome = outcomeWith({ text: "A recovery is under way", remedy: null, isPassing: false });
  expect(outcome.state).toBe("in-progress");
});
