import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { dueSteps } from "../../scheduler/data/steps.ts";
import { CloneScene, VERIFICATION } from "../../test/fixtures/clone-scenes.ts";
import { idOf, jobPut } from "../../test/fixtures/cluster.ts";
import { database } from "../../test/fixtures/data-scenes.ts";
import type { ClusterState } from "../cluster.ts";
import type { Command, CommandOf } from "../command.ts";
import { openOperations } from "../data/records.ts";
import { same } from "../equal.ts";
import { snapshotsOf } from "../job-snapshots/snapshots.ts";

type Step = CommandOf<"data-step" | "clone-step" | "take-over-step">;

const MOUNT = { kind: "named", source: "j_files", hasData: true, isOfImage: false } as const;
const CONTAINER = {
  id: "a".repeat(64),
  name: "j-db-1",
  service: "db",
  slot: 1,
  image: "nginx:1",
  pin: { digest: null, id: `sha256:${"1".repeat(64)}` },
  mounts: [{ ...MOUNT, target: database().volumes[0]?.target ?? "" }],
  isRunning: true,
  restart: { name: "always", retries: 0 },
  ports: [],
};
const PROJECT = { node: idOf("b"), volumes: ["j_files"], containers: [CONTAINER] };
const TAKE_OVER = {
  ...jobPut("j", database()),
  compose: { isTakeOver: true, projects: [PROJECT] },
};

/** What users and the failure detector may log between the proposal of a step and the step. */
function* lateCommands(state: ClusterState): Iterable<Command> {
  for (const job of state.jobs.keys()) {
    yield { kind: "job-stop", job, service: null };
    yield { kind: "job-start", job, service: null };
    yield { kind: "job-remove", job, force: true };
    yield jobPut(job, database(undefined, { image: "next" }));
  }
  for (const node of ["b", "c"].map(idOf)) {
    yield { kind: "node-liveness", node, liveness: "down", stillRunning: [], reason: "" };
    yield { kind: "node-remove", node, force: true };
  }
  for (const { id } of openOperations(state)) yield { kind: "data-cancel", operation: id };
}

function applyTo(state: ClusterState, command: Command, timeMs: number): boolean {
  const envelope = { command, timeMs, key: null, since: null, joinSecret: state.joinSecret };
  const { outcome } = state.apply(state.lastIndex + 1, envelope);
  return outcome.kind === "done" && outcome.changed;
}

function nameOf(state: ClusterState, step: Step): string {
  if (step.kind === "take-over-step") return `take-over ${step.from}`;
  if (step.kind === "clone-step") return `clone ${step.phase}`;
  return `${state.dataOperations.get(step.operation)?.request.kind} ${step.phase}`;
}

/** Before each step that leads forward, it tries every late command on a copy of the state. */
class Race extends CloneScene {
  readonly steps: Set<string> = new Set();
  /** The steps that were taken although the manager would no longer have proposed them. */
  readonly stale: string[] = [];

  constructor() {
    super();
    const { state } = this;
    const apply = state.apply.bind(state);
    state.apply = (index, envelope) => {
      const { command, timeMs } = envelope;
      const step = this.#due(state, timeMs).find((each) => same(each, command));
      if (step !== undefined && !("failure" in step && step.failure)) this.#race(step, timeMs);
      return apply(index, envelope);
    };
  }

  #due(state: ClusterState, now: number): readonly Step[] {
    return [
      ...dueSteps({ state, now, manager: idOf("a"), describe: ({ filter }) => filter }),
    ].filter((step) => step.kind !== "mirror-step");
  }

  #race(step: Step, timeMs: number): void {
    const name = nameOf(this.state, step);
    this.steps.add(name);
    for (const late of lateCommands(this.state)) {
      const state = this.state.copy();
      applyTo(state, late, timeMs);
      const isDue = this.#due(state, timeMs).some((each) => same(each, step));
      if (applyTo(state, step, timeMs) && !isDue) this.stale.push(`${name} after ${late.kind}`);
    }
  }
}

test.each<[string, Readonly<Record<string, string>>, (race: Race) => void]>([
  ["a take-over", { "take-over": "prepare snapshot start" }, (race) => race.write(TAKE_OVER)],
  [
    "a take-over that is undone",
    { "take-over": "undo" },
    (race) => {
      race.commands.set("db", "exit 1");
      race.write(TAKE_OVER);
    },
  ],
  [
    "a move",
    { move: "queued precopy stop final install" },
    (race) => race.startOnB(database()).move("c"),
  ],
  [
    "a copy and a backup",
    { copy: "queued capture send", backup: "queued capture upload" },
    (race) => race.startOnB(database({ copies: 1 })).addTarget(),
  ],
  [
    "a snapshot and its restore",
    { snapshot: "queued precopy capture", recover: "queued stage stop install" },
    (race) => {
      race.startOnB(database()).write({ kind: "snapshot-create", job: "j" });
      race.world.pass(10_000);
      const { id } = present(snapshotsOf(race.state, "j")[0], "it was taken");
      race.write({ kind: "snapshot-restore", job: "j", id, shared: [], ifVersion: null });
    },
  ],
  [
    "a rename",
    { clone: "queued snapshot data" },
    (race) => race.startOnB(database()).begin({ purpose: "rename" }),
  ],
  [
    "a proof of a backup",
    { clone: "queued data stop remove", restore: "queued download stop install" },
    (race) => {
      race.startOnB(database()).addTarget().beginVerification();
      const check = { index: race.reach("check", VERIFICATION).index, failure: null };
      race.write({ kind: "clone-remove", job: VERIFICATION, check });
    },
  ],
])("no step of %s is taken after a command that has outdated it", (_, phases, begin) => {
  const race = new Race();
  begin(race);
  race.world.pass(30_000);
  for (const [machine, names] of Object.entries(phases))
    for (const phase of names.split(" ")) expect(race.steps).toContain(`${machine} ${phase}`);
  expect(race.stale).toEqual([]);
});
