import { z } from "zod";
import { operationSchema } from "../../contract/data/volume-data.ts";
import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { type DataOperation, isOpen } from "../../state/data/records.ts";
import { counts } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import { cloneCreate } from "../fixtures/clone-scenes.ts";
import { ENABLE_INGRESS, ROUTE } from "../fixtures/ingress.ts";
import { VOLUME } from "../fixtures/maintenance.ts";
import { composeContainer } from "../fixtures/take-over.ts";
import { SITE } from "./deployments.ts";
import { jobPut, managerBut } from "./partition-drills.ts";
import { Site } from "./site.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const DOWN_MS = 4_000;
const OUTAGE_MS = 25_000;
const HICCUP_MS = 3_000;

/** How each kind of release must end. */
const OUTCOMES = {
  good: "succeeded",
  outage: "succeeded",
  "well renamed": "succeeded",
  bad: "update-rolled-back",
  hiccup: "update-rolled-back",
  "broken by its step": "update-paused",
  "badly renamed": "not-served",
} as const;
type Kind = keyof typeof OUTCOMES;
const KINDS = Object.keys(OUTCOMES).filter((kind): kind is Kind => kind in OUTCOMES);
const VERBS = [
  "run",
  "rollback",
  "restart",
  "move",
  "restore",
  "recover",
  "rename",
  "take-over",
] as const;
type Verb = (typeof VERBS)[number];
/** The job that a rename or a take-over creates. */
const SUCCESSOR = `${SITE}-next`;

interface Shape {
  readonly replicas: number;
  readonly order: "start-first" | "stop-first";
}

/**
 * Releases a service with a route, while the manager or another node crashes. Then it gives another
 * command, while the site works or is broken. Each outcome must say what a visitor gets.
 */
export function judgeRelease(world: SimWorld): void {
  const prng = new Prng(world.options.seed ^ 0xa45f);
  const kind = prng.pick(KINDS);
  const mustOverlap = kind === "outage" || kind.endsWith("renamed");
  const shape: Shape = {
    replicas: kind === "outage" ? 3 : prng.pick([1, 3]),
    order: mustOverlap ? "start-first" : prng.pick(["start-first", "stop-first"] as const),
  };
  const site = new Site(world);
  if (managerBut(world, null)?.node?.replica.state.featureLevel !== 5) return;
  site.write(`${SITE} ingress`, ENABLE_INGRESS);
  if (outcomeOf(site, site.write(`${SITE} old`, put(web("old", shape)))) !== "succeeded") return;
  world.count(`${kind} release`);
  release(world, site, kind, shape, prng);
  world.until(world.queue.nowMs + DOWN_MS);
  checkCommand(world, site, shape, prng);
  releaseBackend(world, site, shape, prng);
}

/** Releases a backend, alone or with its frontend, while the manager crashes. */
function releaseBackend(world: SimWorld, site: Site, shape: Shape, prng: Prng): void {
  const [isBad, changesFrontend] = [prng.chance(600), prng.chance(600)];
  const needs = {
    service: "app",
    condition: "started",
    isRequired: true,
    restarts: false,
  } as const;
  const file = (frontend: string, VERSION: string): UserCommand =>
    put(
      { ...web(frontend, shape), dependsOn: [needs] },
      helper("app", { image: "app", environment: { VERSION } }),
    );
  site.statusOf = () => 200;
  if (outcomeOf(site, site.write(`${SITE} backend`, file("old", "old"))) !== "succeeded") return;
  site.statusOf = (task, state) => {
    const fits = !changesFrontend || versionOf(task) === "new";
    const serving = state.tasksOfSlot(SITE, "app", 1).findLast(counts);
    return serving && versionOf(serving) === "new" && (isBad || !fits) ? 500 : 200;
  };
  const index = site.write(`${SITE} new backend`, file(changesFrontend ? "new" : "old", "new"));
  let crashAt = site.surveys + prng.pick([2, 4, 8, 32]);
  let version: string | undefined;
  const outcome = outcomeOf(site, index, (state) => {
    const app = state.jobs.get(SITE)?.spec.services.find(({ name }) => name === "app");
    version = app?.environment["VERSION"];
    if (site.surveys < crashAt) return;
    const victim = managerBut(world, null);
    if (victim) world.crash(victim, "during the release of a backend", DOWN_MS);
    crashAt = Infinity;
  });
  if (outcome === "not begun") return;
  world.count(`${isBad ? "bad" : "good"} backend${changesFrontend ? " and its frontend" : ""}`);
  if (outcome !== (isBad ? "update-rolled-back" : "succeeded") || (version === "old") !== isBad)
    throw new Violation("releases must answer", `a ${version} backend stays after ${outcome}`);
}

function release(world: SimWorld, site: Site, kind: Kind, shape: Shape, prng: Prng): void {
  const isBad = OUTCOMES[kind] !== "succeeded";
  let [startMs, outageMs] = [Infinity, Infinity];
  site.statusOf = (task, state) => {
    const { nowMs } = world.queue;
    startMs = Math.min(startMs, nowMs);
    if (kind === "broken by its step")
      return state.tasksOfSlot(SITE, "migrate", 1).at(-1)?.state === "complete" ? 500 : 200;
    if (kind === "hiccup" && nowMs < startMs + HICCUP_MS) return 500;
    if (kind === "outage" && nowMs >= outageMs && nowMs < outageMs + OUTAGE_MS) return 500;
    return isBad && versionOf(task) === "new" ? 500 : 200;
  };
  const index = site.write(`${SITE} new`, put(...servicesOf(kind, web("new", shape))));
  let crashAt = site.surveys + prng.pick([4, 8, 16, 32]);
  const outcome = outcomeOf(site, index, (state) => {
    const { answers } = state.jobs.get(SITE)?.rollouts?.[0] ?? {};
    if (answers) outageMs = Math.min(outageMs, world.queue.nowMs);
    if (isBad && state.tasksOfJob(SITE).some((task) => counts(task) && versionOf(task) === "new"))
      throw new Violation("releases must answer", `the ${kind} release of ${SITE} has passed`);
    // If the old tasks are lost, nothing tells an outage or a step from a bad release.
    if (site.surveys < crashAt || !answers || (kind.includes("step") && !answers.afterStep)) return;
    const victim = prng.chance(500) ? managerBut(world, null) : prng.pick(world.running());
    if (victim) world.crash(victim, "during a release", DOWN_MS);
    crashAt = Infinity;
  });
  if (outcome !== OUTCOMES[kind])
    throw new Violation(
      "releases must answer",
      `the ${kind} release of ${SITE} ends as ${outcome}`,
    );
}

function servicesOf(kind: Kind, fresh: ServiceSpec): readonly ServiceSpec[] {
  if (kind.endsWith("renamed")) return [{ ...fresh, name: "site" }];
  if (kind !== "broken by its step") return [fresh];
  const step = helper("migrate", { command: ["exit", "0", "after", "500"] });
  const needs = { condition: "completed", isRequired: true, restarts: false } as const;
  return [
    { ...step, restart: { ...step.restart, condition: "none" } },
    { ...fresh, dependsOn: [{ ...needs, service: "migrate" }] },
  ];
}

/** The site breaks, or not, before a command whose tasks all start well. */
function checkCommand(world: SimWorld, site: Site, shape: Shape, prng: Prng): void {
  site.statusOf = () => 200;
  const first = put(web("third", shape), helper("db", { volumes: [VOLUME] }));
  const last = put(web("fourth", shape), helper("db", { volumes: [VOLUME] }));
  for (const [key, command] of Object.entries({ first, last }))
    if (outcomeOf(site, site.write(`${SITE} ${key}`, command)) !== "succeeded") return;
  const [verb, status] = [prng.pick(VERBS), prng.pick([200, 500, 500, 0])];
  const command = commandOf(world, site, verb, last, shape);
  if (command === null) return;
  site.statusOf = () => status;
  const index = site.write(`${SITE} ${verb}`, command);
  const outcome =
    command.kind === "data-request"
      ? dataOutcomeOf(world, site, index)
      : verb === "rename" || verb === "take-over"
        ? successorOutcomeOf(site, index)
        : outcomeOf(site, index);
  if (outcome === "not begun") return;
  world.count(`last check of ${verb}`);
  if (outcome === "in-progress" || (outcome === "succeeded") !== (status === 200))
    throw new Violation("success is what visitors get", `${verb} ends as ${outcome} at ${status}`);
}

function commandOf(
  world: SimWorld,
  site: Site,
  verb: Verb,
  file: UserCommand,
  shape: Shape,
): UserCommand | null {
  const manager = managerBut(world, null)?.node?.replica.state;
  if (verb === "rename")
    return manager ? cloneCreate(manager, { of: SITE, name: SUCCESSOR, purpose: "rename" }) : null;
  if (verb === "take-over") return manager ? takeOver(manager, shape) : null;
  const which = { job: SITE, ifVersion: null };
  if (verb === "run") return file;
  if (verb === "rollback") return { kind: "job-rollback", ...which, to: null };
  if (verb === "restart") return { kind: "job-restart", ...which, service: "db" };
  const volume = { volume: `${SITE}_files`, slot: 1 };
  const asked = { kind: "data-request", isScheduled: false } as const;
  const move = { ...asked, request: { kind: "move", ...volume, node: null, paths: [] } } as const;
  if (verb === "move") return move;
  // A move leaves the data that a recovery brings back.
  const before = verb === "restore" ? ({ kind: "snapshot-create", job: SITE } as const) : move;
  const id = operationOf(site, site.write(`${SITE} before`, before));
  if (id === null) return null;
  if (verb === "restore") return { kind: "snapshot-restore", ...which, id, shared: [] };
  const kept = managerBut(world, null)?.node?.replica.state.keptData.values();
  const { node, generation } = kept?.find(({ job, isMoved }) => job === SITE && isMoved) ?? {};
  if (node === undefined || generation === undefined) return null;
  return {
    ...asked,
    request: { kind: "recover", ...volume, node, generation, despiteOwner: true },
  };
}

/** Compose runs a second site on the node of the first one's database. */
function takeOver(state: ClusterState, shape: Shape): UserCommand | null {
  const node = state.tasksOfSlot(SITE, "db", 1).at(-1)?.node ?? null;
  if (node === null) return null;
  const service = { ...web("compose", shape), routes: [{ ...ROUTE, domain: "next.example.com" }] };
  const container = composeContainer({ service: "web", image: service.image ?? "" });
  const projects = [{ node, volumes: [], containers: [container] }];
  const spec = { name: SUCCESSOR, services: [service] };
  return {
    ...jobPut(SUCCESSOR, "at-least-one", false),
    spec,
    compose: { isTakeOver: true, projects },
  };
}

/** What `orch job rename` or `orch run --take-over` reports. */
function successorOutcomeOf(site: Site, index: number | null): string {
  if (index === null) return "not begun";
  let outcome = "in-progress";
  site.until((state) => {
    const [taken, renamed] = [state.takeOvers.get(SUCCESSOR), state.clones.get(SUCCESSOR)];
    const end = state.deploymentOf(SUCCESSOR)?.end;
    if (taken?.phase === "done") outcome = "succeeded";
    else if (taken?.phase === "failed") outcome = taken.failure?.cause ?? "failed";
    else if (renamed?.failure) outcome = renamed.failure.message;
    else if (renamed?.phase === "done" && end) outcome = end.failure?.code ?? "succeeded";
    return outcome !== "in-progress";
  });
  return outcome;
}

/** Waits for the operation that a user has asked for after `index`. Null unless it gets done. */
function operationOf(site: Site, index: number | null): number | null {
  let found: DataOperation | undefined;
  if (index === null) return null;
  site.until(({ dataOperations }) => {
    found = dataOperations.values().find((each) => each.index > index && !each.isScheduled);
    return found !== undefined && !isOpen(found);
  });
  return found?.phase === "done" ? found.index : null;
}

/** The code with which the first deployment after the entry `index` ends. */
function outcomeOf(
  site: Site,
  index: number | null,
  watch?: (state: ClusterState) => void,
): string {
  if (index === null) return "not begun";
  let outcome = "in-progress";
  site.until((state) => {
    watch?.(state);
    const { end = null, index: begun = 0 } = state.deploymentOf(SITE) ?? {};
    if (begun > index && end !== null) outcome = end.failure?.code ?? "succeeded";
    const isRolling = state.jobs.get(SITE)?.rollouts?.some((each) => each.state === "running");
    return outcome !== "in-progress" && isRolling !== true;
  });
  return outcome;
}

function dataOutcomeOf(world: SimWorld, site: Site, afterIndex: number | null): string {
  const index = operationOf(site, afterIndex);
  if (index === null) return "not begun";
  let outcome = "in-progress";
  const read = { kind: "read", query: { kind: "data-operations", index }, stale: false } as const;
  site.until(() => {
    managerBut(world, null)?.request(read, DOWN_MS, (answer) => {
      const [view] = answer.kind === "ok" ? z.array(operationSchema).parse(answer.body) : [];
      if (outcome === "in-progress") outcome = view?.outcome?.state ?? outcome;
    });
    return outcome !== "in-progress";
  });
  return outcome;
}

function put(...services: readonly ServiceSpec[]): UserCommand {
  return { ...jobPut(SITE, "at-least-one", false), spec: { name: SITE, services } };
}

function helper(name: string, changes: Partial<ServiceSpec>): ServiceSpec {
  const [usual] = jobPut(SITE, "at-least-one", false).spec.services;
  return Object.assign({}, usual, { name, replicas: 1, update: { monitorMs: 300 } }, changes);
}

function web(version: string, { replicas, order }: Shape): ServiceSpec {
  return helper("web", {
    replicas,
    environment: { VERSION: version },
    routes: [ROUTE],
    update: { monitorMs: 300, order },
    rollback: { monitorMs: 300 },
  });
}

function versionOf({ spec }: Task): string | undefined {
  return spec.environment["VERSION"];
}
