import type { TakeOverView } from "../../../../contract/jobs/take-over.ts";
import { takeOverText } from "../../../../state/apply/take-over/steps.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { isWorker } from "../../../../state/nodes/role.ts";
import type { JobFacts } from "../../../../conditions/jobs.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { isTerminal } from "../../../../state/tasks/task.ts";
import { recordsOfJob } from "../../../../state/job-snapshots/snapshots.ts";
import { isStep } from "../../../../state/jobs/steps.ts";
import { engineKey, holdsVolume } from "../../../../state/tasks/volume.ts";
import { volumeWords } from "./names.ts";

export function takeOverView(state: ClusterState, job: string): TakeOverView | null {
  const [takeOver, spec] = [state.takeOvers.get(job), state.jobs.get(job)?.spec];
  if (takeOver === undefined) return null;
  const { nodeName, phase, failure, folders, anonymous, containers, snapshot } = takeOver;
  const { node, networks, isRemovalDue, removalFailure } = takeOver;
  // A take-over from before feature level 5 has no `networks`, and has removed nothing.
  const isRemoved = phase === "done" && networks && !isRemovalDue && removalFailure === undefined;
  return {
    job,
    nodeName,
    phase,
    message: takeOverText(takeOver),
    failure,
    containers: containers.map(({ name }) => name),
    folders,
    anonymous: anonymous.map(({ service, target }) => ({ service, target })),
    steps: spec?.services.flatMap(({ name }) => (isStep(spec, name) ? name : [])) ?? [],
    hasSnapshot: snapshot !== null,
    removal: isRemovalDue && state.nodes.has(node) ? "due" : isRemoved ? "done" : "none",
    ...(removalFailure !== undefined && { removalFailure }),
  };
}

/** Lists one node for each engine that may have a Compose project. Null if the job is not new. */
export function composeSearch(
  state: ClusterState,
  { job, volumes }: { readonly job: string; readonly volumes: readonly string[] },
): unknown {
  if (state.jobs.has(job)) return null;
  const all = [...state.nodes.values()].filter(
    ({ drivers, engineLostAtMs }) => drivers.includes("docker") || engineLostAtMs !== null,
  );
  const byEngine = Map.groupBy(all, (node) => (node.engineId === null ? node.id : engineKey(node)));
  return [...byEngine.values()].flatMap((alike) => {
    const node = alike.find(isReady) ?? alike[0];
    if (node === undefined) return [];
    const { id, name, composeProjects = [] } = node;
    const names = composeProjects.flatMap((each) =>
      each.name === job || each.folder === job ? each.name : [],
    );
    const hasVolume = volumes.some((volume) => holdsVolume(node, volume));
    return { id, name, isReady: isReady(node), isWorker: isWorker(node), names, hasVolume };
  });
}

function isReady({ liveness, drivers }: NodeRecord): boolean {
  return liveness === "ready" && drivers.includes("docker");
}

/** What the conditions of a job need to know about its take-over. */
export function takeOverFacts(state: ClusterState, job: string): Pick<JobFacts, "compose"> {
  const last = state.takeOvers.get(job);
  if (last === undefined || last.phase === "failed") return {};
  if (last.phase !== "done") return { compose: { kind: "open", text: takeOverText(last) } };
  const node = state.nodes.get(last.node);
  const runs = node?.composeProjects?.some(({ name, isRunning }) => name === job && isRunning);
  const isLive = runs === true && state.tasksOfJob(job).some((task) => !isTerminal(task.state));
  if (node && isLive) return { compose: { kind: "runs-again", nodeName: node.name } };
  const [atMs, own] = [last.twoWritersAtMs, state.jobs.get(job)];
  const record = own && atMs !== undefined ? recordsOfJob(state, own)[0] : undefined;
  if (record === undefined || atMs === undefined) return {};
  const times = { atMs: atMs + state.dateOffsetMs, nodeName: last.nodeName };
  return { compose: { kind: "had-two-writers", ...times, words: volumeWords(state, record) } };
}
