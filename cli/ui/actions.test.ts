import { expect, test } from "vitest";
import type { ServiceView } from "../../contract/jobs/jobs.ts";
import type { Action } from "../../contract/page.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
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
  /** The actions of the cluster's plan, or why it gives none. */
  readonly steps?: readonly string[];
  readonly refusal?: "forbidden" | "too-old";
}

/** The text of the preview or of its refusal, for a job with the services web and db. */
function previewOf(action: Action, scene: Scene): Promise<string> {
  const { web = {}, db = {}, stopped = [], restarts = false, steps = ["place", "place"] } = scene;
  const services = [web, { name: "db", ...db }].flatMap((each) => jobView({}, each).services);
  const specs = [
    { name: "web", dependsOn: [{ service: "db", restarts }] },
    { name: "db", dependsOn: [] },
  ];
  const job = JSON.stringify({ ...jobView({ services }), stopped, spec: { services: specs } });
  const plan = JSON.stringify({
    steps: steps.map((kind, n) => ({
      action: kind,
      slot: `hello.web.${n + 2}`,
      message: "no node fits",
    })),
    counts: Object.fromEntries(
      ["place", "restart", "stop", "wait"].map((kind) => [
        kind,
        steps.filter((it) => it === kind).length,
      ]),
    ),
  });
  const client = {
    get: async <Body>() => parseAnswer<Body>(job),
    ask: async <Body>() => {
      if (scene.refusal) throw new OrchError(fault(scene.refusal, "Refused", ""));
      return parseAnswer<Body>(plan);
    },
  };
  return propose(client, action, orchWith(["orch"])).then(
    ({ preview }) => [...preview.effects, ...preview.warnings].join(" "),
    (error: unknown) => faultOf(error).message,
  );
}

test.each<[Action, Scene, RegExp]>([
  [SCALE, {}, /to 3 replicas\. 2 tasks will start: hello.web.2 and hello.web.3\.$/],
  [
    SCALE,
    { steps: ["place", "wait"] },
    /1 task will start: \S+ 1 task will find no node: \S+ No node fits\.$/,
  ],
  [SCALE, { refusal: "forbidden" }, /^Refused$/],
  [SCALE, { refusal: "too-old" }, /to 3 replicas\. The cluster cannot plan this/],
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
