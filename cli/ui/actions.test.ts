import { expect, test } from "vitest";
import type { ServiceView } from "../../contract/jobs/jobs.ts";
import type { Action } from "../../contract/page.ts";
import { faultOf } from "../../lib/errors.ts";
import { jobView } from "../../test/fixtures/views.ts";
import { parseAnswer } from "../boundary.ts";
import { propose } from "./actions.ts";
import { orchWith } from "../output/command-line.ts";

const SCALE: Action = { kind: "scale", job: "hello", service: "web", replicas: 3 };
const RESTART: Action = { kind: "restart", job: "hello", service: null };
const TIMING = { cron: "* * * * *", timeZone: "UTC", overlap: "skip", missed: "skip" } as const;

interface Scene {
  readonly web?: Partial<ServiceView>;
  readonly db?: Partial<ServiceView>;
  readonly stopped?: readonly string[];
  /** Whether web must restart with db. */
  readonly restarts?: boolean;
}

/** The text of the preview or of its refusal, for a job with the services web and db. */
function previewOf(action: Action, scene: Scene): Promise<string> {
  const { web = {}, db = {}, stopped = [], restarts = false } = scene;
  const services = [web, { name: "db", ...db }].flatMap((each) => jobView({}, each).services);
  const specs = [
    { name: "web", dependsOn: [{ service: "db", restarts }] },
    { name: "db", dependsOn: [] },
  ];
  const job = JSON.stringify({ ...jobView({ services }), stopped, spec: { services: specs } });
  const client = { get: async <Body>() => parseAnswer<Body>(job) };
  return propose(client, action, orchWith(["orch"])).then(
    ({ preview }) => [...preview.effects, ...preview.warnings].join(" "),
    (error: unknown) => faultOf(error).message,
  );
}

test.each<[Action, Scene, RegExp]>([
  [SCALE, {}, /to 3 replicas\. 2 new tasks will start\. The present ones keep running\.$/],
  [SCALE, { stopped: ["web"] }, /to 3 replicas\. It is stopped, and stays so\.$/],
  [
    SCALE,
    { web: { schedule: { ...TIMING, nextAt: null, skipped: 0, runs: [] } } },
    /to 3 replicas\. That is the number of tasks in each later run\.$/,
  ],
  [SCALE, { db: { type: "batch", failed: 1 } }, /failed work of hello\.db is tried again/],
  [RESTART, { stopped: ["web", "db"] }, /^hello is stopped$/],
  [RESTART, { stopped: ["web"] }, /^hello\.db restarts 1 task\. They/],
  [RESTART, { db: { type: "batch", complete: 1 } }, /hello\.db has completed, and runs again/],
  [{ ...RESTART, service: "db" }, {}, /^hello\.db restarts 1 task\. They/],
  [{ ...RESTART, service: "db" }, { restarts: true }, /^hello\.web restarts 1 task\. hello\.db/],
])("a preview says what the cluster will do: case %#", async (action, scene, expected) => {
  expect(await previewOf(action, scene)).toMatch(expected);
});
