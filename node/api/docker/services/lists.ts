import type { ServiceSpec } from "../../../../state/spec.ts";
import { stackLabels } from "../../../../state/swarm/names.ts";
import { pickNode, serviceEntries, type ServiceEntry } from "../catalog.ts";
import type { DockerRequest, Endpoint, World } from "../endpoint.ts";
import { dockerError } from "../../../../compose/swarm/errors.ts";
import { inspecting, listing } from "../reads.ts";
import { filterSearch } from "../search.ts";
import { byLabels, byPrefix, byValue, filtersOf, isSet, matcher } from "../select.ts";
import { withDefaults } from "../../../../compose/swarm/show.ts";
import { sceneOf } from "./scene.ts";
import { serviceStatus, showService } from "./service-shape.ts";
import {
  asLastSeen,
  pickTask,
  searchTasks,
  shownNode,
  type TaskEntry,
  taskName,
  tasksOf,
  upToDateTasks,
} from "./task-entries.ts";
import { showTask } from "./task-shape.ts";

const MODES = {
  service: "replicated",
  system: "global",
  batch: "replicated-job",
  "system-batch": "global-job",
};
const TASK_STATE =
  /^(?:new|pending|assigned|accepted|preparing|ready|starting|running|complete|shutdown|failed|rejected|remove|orphaned)$/i;

export const SERVICE_READS: readonly Endpoint[] = [
  listing("/services", listServices),
  inspecting("/services/{id}", ({ state }, request) => {
    const scene = sceneOf(state);
    const service = scene.pick(request.id);
    const shown = showService(scene, service);
    return isSet(request, "insertDefaults")
      ? { ...shown, Spec: withDefaults(shown.Spec, service.spec) }
      : shown;
  }),
  listing("/tasks", listTasks),
  inspecting("/tasks/{id}", ({ state, dateMs }, { id }) => {
    const scene = sceneOf(state);
    return showTask(scene, asLastSeen(scene, pickTask(scene, id), dateMs));
  }),
];

function labelsOf(job: string, spec: ServiceSpec): Readonly<Record<string, string>> {
  return { ...spec.labels, ...stackLabels(job, spec) };
}

function listServices({ state }: World, request: DockerRequest): readonly object[] {
  const scene = sceneOf(state);
  const matches = matcher<ServiceEntry>(request, {
    id: byPrefix(({ id }) => id),
    name: byPrefix(({ name }) => name),
    label: byLabels(({ job, spec }) => labelsOf(job.name, spec)),
    mode: byValue(({ spec }) => MODES[spec.type]),
    runtime: byValue(() => "container"),
  });
  const show = (service: ServiceEntry): object => ({
    ...showService(scene, service),
    ServiceStatus: isSet(request, "status") ? serviceStatus(scene, service) : undefined,
  });
  return serviceEntries(state, filterSearch(request)).filter(matches).map(show);
}

function listTasks({ state, dateMs }: World, request: DockerRequest): readonly object[] {
  const scene = sceneOf(state);
  const filters = filtersOf(request);
  const services = filters.get("service")?.map((reference) => scene.pick(reference));
  const nodes = filters.get("node")?.map((each) => pickNode(state, each));
  const wrong = filters.get("desired-state")?.find((value) => !TASK_STATE.test(value));
  if (wrong !== undefined) throw dockerError(500, `Invalid desired-state filter: '${wrong}'`);
  const matches = matcher<TaskEntry>(request, {
    id: byPrefix(({ id }) => id),
    name: byPrefix((entry) => taskName(scene, entry)),
    label: byLabels(({ task, service }) => labelsOf(task.job, (service ?? task).spec)),
    node: ({ task }) => nodes?.some(({ id }) => id === shownNode(scene, task)) === true,
    "desired-state": ({ desired }, values) => values.some((each) => each.toLowerCase() === desired),
    runtime: (_, values) => values.includes("container") || values.includes(""),
    // These two choose the candidates below.
    service: () => true,
    "_up-to-date": () => true,
  });
  const choose = filters.has("_up-to-date") ? upToDateTasks : tasksOf;
  const chosen = (): readonly ServiceEntry[] => services ?? serviceEntries(state, null);
  const candidates =
    services === undefined && choose === tasksOf
      ? searchTasks(scene, request, nodes)
      : [...new Map(chosen().map((each) => [each.id, each])).values()].flatMap((service) =>
          choose(scene, service),
        );
  const shown =
    choose === tasksOf ? candidates.map((each) => asLastSeen(scene, each, dateMs)) : candidates;
  return shown.filter(matches).map((entry) => showTask(scene, entry));
}
