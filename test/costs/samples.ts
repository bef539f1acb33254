import { keptOf } from "../../state/data/kept.ts";
import { present } from "../../lib/assert.ts";
import { configEntries, nodeEntries, serviceEntries } from "../../node/api/docker/catalog.ts";
import { seal } from "../../runtime/local/sealing.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { ConfigKind } from "../../state/config-content.ts";
import { snapshotsOf } from "../../state/job-snapshots/snapshots.ts";
import { editIndex } from "../../state/tasks/maintenance.ts";
import type { Task } from "../../state/tasks/task.ts";
import { swarmNetworkId, swarmTaskId } from "../../state/swarm/ids.ts";
import { STACK_LABEL } from "../../state/swarm/names.ts";
import { jobSpec, serviceSpec } from "../fixtures/cluster.ts";
import { BACKUP_KEY, SEALED } from "../fixtures/secrets.ts";
import { type Bench, composeOf, type Sample } from "./bench.ts";

/*
 * Routes of orch's API go by their ids, and those of the Docker API by their methods and paths. A
 * new route needs a line in `storyOf`, or else in one of the two lists below.
 */

/** These are about the whole cluster, or about all things of one kind. */
export const EVERYTHING: readonly string[] = [
  "listNodes",
  "listServices",
  "listNetworks",
  "listPorts",
  "listJobs",
  "listVolumes",
  "surveyVolumes",
  "getComposeFiles",
  "getVolumeData",
  "listVolumeOperations",
  // It looks for the volume in every job.
  "removeVolume",
  "listConfigs",
  "listSecrets",
  "listRegistries",
  "listImages",
  "listOutdatedImages",
  "listRepositories",
  "listDeployments",
  // Only a real git host gives a job a log.
  "getRunLog",
  "deleteImage",
  "getTraefik",
  "getIngress",
  "putIngress",
  "putFailover",
  "putPage",
  "getAuthorityRoot",
  "listDomains",
  "listRequests",
  // Its answer has a row for each node.
  "listOutput",
  "listCertificates",
  "addCertificate",
  "deleteCertificate",
  "renewCertificate",
  "getCluster",
  "listConditions",
  "getWhatIf",
  "getUsageHistory",
  "checkMachines",
  "watchEvents",
  "getMetrics",
  "getClusterMetrics",
  "rebalance",
  "planReboots",
  "rebootNodes",
  "listReboots",
  "cancelReboots",
  "transferManager",
  "finalizeUpgrade",
  "releaseHold",
  "setDegradedPolicy",
  "backupCluster",
  "restoreCluster",
  "listBackupTargets",
  "addBackupTarget",
  "removeBackupTarget",
  "runBackup",
  "backUpJob",
  // These look for the clone's domain in every job, or for its rows in all kept data.
  "cloneJob",
  "renameJob",
  "verifyBackup",
  "removeClone",
  "acceptBackups",
  "listSnapshots",
  "planVolumeRestore",
  "restoreVolume",
  "openVolumeFiles",
  "listTokens",
  "createToken",
  "revokeToken",
  "endLogin",
  "rotateSealingKey",
  "rotateAdminTokens",
  "getApiCa",
  "rotateApiCa",
  "listReceivers",
  "putReceiver",
  "deleteReceiver",
  "testReceiver",
  "muteReceivers",
  "putJoinToken",
  "getWorkerToken",
  "getConnectionKey",
  "rotateConnectionKey",
  "GET /events",
  "POST /networks/prune",
  "POST /volumes/prune",
  "GET /swarm",
  "POST /swarm/update",
  "GET /info",
  // It lists the secrets, to find the logins for single repositories of the registry.
  "deleteRegistry",
];

/** The story needs these, but their answers list all secrets, which the node knew. */
export const LIST_SECRETS: readonly string[] = ["leaveCluster", "removeNode"];

/** These read nothing about a job or a task. They ask one machine, an engine or a registry. */
export const STATELESS: readonly string[] = [
  "getHealth",
  "getReadiness",
  "getRaft",
  "getOpenapi",
  "getCaller",
  "getMachine",
  "getNodeOverlay",
  "buildOnNode",
  "findArtifacts",
  "uploadBlob",
  "putArtifact",
  "getNodeUpgrade",
  "upgradeNode",
  "getNodeProgram",
  "installNodeProgram",
  "GET /version",
  "GET /distribution/{id...}/json",
  "GET /orch/nodes/{id}/containers",
  "GET /volumes",
  "POST /volumes/create",
  "PUT /volumes/{id}",
  "GET /swarm/unlockkey",
  "POST /swarm/init",
  "POST /swarm/join",
  "POST /swarm/unlock",
  "POST /swarm/leave",
];

export interface Step {
  readonly route: string;
  /** Tells apart several requests to one route. */
  readonly what: string;
  /** Is called just before the request, and is not counted. */
  readonly sample: () => Sample;
}

type Stage = Pick<Bench, "state" | "addNode">;

/** The things of one round. `job` is also the name of the round's node, config and network. */
class Round {
  readonly steps: Step[] = [];
  readonly state: ClusterState;
  readonly job: string;
  readonly number: number;

  readonly addNode: Stage["addNode"];

  constructor(stage: Stage, number: number) {
    this.state = stage.state;
    this.addNode = (name) => stage.addNode(name);
    this.number = number;
    this.job = `own${number}`;
  }

  /** Adds a request to each route. By default its path names the round's thing. */
  add(routes: string, sample: Sample | (() => Sample) = {}, what = ""): void {
    const made = (): Sample => ({
      id: this.job,
      ...(typeof sample === "function" ? sample() : sample),
    });
    for (const route of routes.split(", ")) this.steps.push({ route, what, sample: made });
  }

  task(): { readonly id: string; readonly swarmId: string } {
    const task = present(this.state.tasksOfSlot(this.job, "web", 1).at(-1), "the job has a task");
    return { id: task.id, swarmId: swarmTaskId(task) };
  }
}

/** Requests that each concern one thing, in an order in which all of them succeed. */
export function storyOf(stage: Stage, number: number): readonly Step[] {
  const round = new Round(stage, number);
  for (const part of [files, jobReads, dockerReads, dockerWrites, jobWrites, movedData, nodes])
    part(round);
  return round.steps;
}

function files(round: Round): void {
  const bytes = { body: Buffer.from("content") };
  round.add("putConfig, putSecret", bytes, "new");
  round.add("putConfig, putSecret", bytes, "changed");
  round.add("getConfig, getSecret, deleteConfig, deleteSecret");
  round.add("restoreConfig", { body: { data: "YQ", version: 1 } });
  const data = seal(BACKUP_KEY, round.job, bytes.body);
  round.add("restoreSecret", { body: { ...SEALED, data } });
  const login = { kind: "password", username: "u", password: "p" };
  round.add("putRegistry", { id: "registry.example", body: login });
  round.add("restoreNetwork", { body: {} });
  round.add("changeVariables", { body: { values: { A: "1" }, deploys: false } });
  round.add("putRepository", { body: { url: "http://127.0.0.1:9/r.git" } });
  round.add("getVariables, deployBranch, deleteRepository");
}

function jobReads(round: Round): void {
  const { job, number } = round;
  round.add("planJob, putJob", { body: { compose: composeOf(number) } }, "new");
  round.add("planJob, putJob", { body: { compose: composeOf(number, "nginx:2") } }, "changed");
  const question = { job: { compose: composeOf(number) }, offers: [], pull: false };
  round.add("adviseOnImages", { body: question });
  round.add(
    "filterPorts, getJob, getJobSpec, getTakeOver, getJobHistory, getJobDiff, listListeners, getJoinToken",
  );
  round.add("listTasks, listTaskStats, planRebalance", { query: { job } }, "of a job");
  round.add("searchOutput", { id: "a", query: { job } });
  round.add("listTasks", { query: { node: job } }, "of a node");
  round.add("getNetwork", { id: `${job}_default` });
  round.add("getVolume", { id: `${job}_data` });
  const task = (): Sample => ({ id: round.task().id, name: "a" });
  round.add("getTask, getTaskLogs, getTaskStats, explainTask, explainTaskForNode", task);
  round.add("execInTask, attachToTask, copyFromTask, copyToTask, connectToTask", task);
  round.add("checkNetwork", { id: `${job}.web`, name: `db.${job}` });
}

function filter(name: string, value: string): Sample {
  return { query: { filters: JSON.stringify({ [name]: [value] }) } };
}

function dockerReads(round: Round): void {
  const { state, job } = round;
  const name = `${job}_web`;
  const stack = filter("label", `${STACK_LABEL}=${job}`);
  round.add("GET /services, GET /tasks, GET /networks, GET /configs, GET /secrets", stack, "stack");
  round.add("GET /services, GET /configs, GET /secrets, GET /nodes", filter("name", job), "name");
  round.add("GET /tasks", filter("service", name), "service");
  round.add("GET /tasks", filter("node", job), "node");
  round.add("GET /tasks", () => filter("id", round.task().swarmId), "id");
  round.add("GET /services", () => filter("id", named(serviceEntries(state, null), name).id), "id");
  const things: readonly (readonly [string, string, (name: string) => string])[] = [
    ["services", name, (each) => named(serviceEntries(state, null), each).id],
    ["nodes", job, (each) => named(nodeEntries(state, null), each).id],
    ["configs", `${job}_page`, (each) => named(configEntries(state, "config", null), each).id],
    ["secrets", job, (each) => named(configEntries(state, "secret", null), each).id],
    ["networks", `${job}_default`, (each) => swarmNetworkId(each, undefined)],
  ];
  for (const [kind, own, idOf] of things) {
    round.add(`GET /${kind}/{id}`, { id: own }, "name");
    round.add(`GET /${kind}/{id}`, () => ({ id: idOf(own) }), "id");
    round.add(`GET /${kind}/{id}`, () => ({ id: idOf(own).slice(0, 12) }), "short id");
  }
  const query = { stdout: "1" };
  round.add("GET /tasks/{id}, GET /tasks/{id}/logs", () => ({ id: round.task().swarmId, query }));
  round.add("GET /services/{id}/logs", { id: name, query });
  round.add("GET /containers/json, GET /containers/{id}/json");
  const local = { id: "local", body: { HostConfig: { NetworkMode: "local" } } };
  round.add("POST /networks/{id}/connect, POST /networks/{id}/disconnect", local);
  round.add("POST /containers/create", local);
}

function named<Thing extends { readonly name: string }>(
  all: readonly Thing[],
  name: string,
): Thing {
  return present(
    all.find((each) => each.name === name),
    `${name} exists`,
  );
}

function dockerWrites(round: Round): void {
  const { state, number } = round;
  const Name = `single${number}`;
  const entryOf = (kind: ConfigKind) => named(configEntries(state, kind, null), Name);
  round.add("POST /networks/create", { body: { Name, Driver: "overlay" } });
  round.add("POST /configs/create, POST /secrets/create", { body: { Name, Data: "YQ==" } });
  for (const kind of ["config", "secret"] as const) {
    round.add(`POST /${kind}s/{id}/update`, () => ({
      id: Name,
      query: { version: String(entryOf(kind).config.modifiedIndex) },
      body: { Name, Labels: { a: "b" } },
    }));
  }
  const spec = (Image: string): object => ({
    Name,
    EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 9000 + number }, { TargetPort: 81 }] },
    TaskTemplate: {
      Networks: [{ Target: Name }],
      Placement: { Constraints: ["node.hostname == a"] },
      ContainerSpec: {
        Image,
        Configs: [{ ConfigID: entryOf("config").id, ConfigName: Name, File: { Name: "/a" } }],
      },
    },
  });
  round.add("POST /services/create", () => ({ body: spec("nginx:1") }));
  round.add("POST /services/{id}/update", () => ({
    id: Name,
    query: { version: String(named(serviceEntries(state, null), Name).record.modifiedIndex) },
    body: spec("nginx:2"),
  }));
  round.add("DELETE /services/{id}, DELETE /networks/{id}", { id: Name });
  round.add("DELETE /configs/{id}, DELETE /secrets/{id}", { id: Name });
}

const SCHEDULED = `
services:
  work:
    image: nginx:1
    deploy: { mode: replicated-job, placement: { constraints: [node.name == a] } }
    x-orch: { schedule: "@yearly" }
`;

function jobWrites(round: Round): void {
  const { job, number } = round;
  round.add("planScaling, scaleJob", { body: { replicas: { web: 3 } } });
  round.add("restartJob, planRollback, rollBackJob");
  round.add("restartTask, stopTask", () => ({ id: round.task().id }));
  round.add("createOneOff", { body: { service: "web" } });
  const oneOff = (): Task =>
    present(
      [...round.state.tasks.values()].find(({ spec }) => spec.oneOff?.job === job),
      "the command has a task",
    );
  round.add("startOneOff", () => ({ id: oneOff().id }));
  round.add("removeJob", () => ({ id: oneOff().job, query: { force: "true" } }), "one-off");
  const cron = { id: `cron${number}` };
  round.add("putJob", { ...cron, body: { compose: SCHEDULED } }, "scheduled");
  round.add("triggerJob", { ...cron, body: { service: "work" } });
  round.add("removeJob", { ...cron, query: { force: "true" } }, "scheduled");
  const tried = { id: `canary${number}` };
  for (const image of ["a", "b"]) {
    const keys = `x-orch: {domain: ${tried.id}.test, canary: {for: 1h}}`;
    const compose = `services: {web: {image: ${image}, deploy: {placement: {constraints: [node.name == a]}}, ${keys}}}`;
    round.add("putJob", { ...tried, body: { compose } }, `canary ${image}`);
  }
  round.add("promoteJob", tried);
  round.add("removeJob", { ...tried, query: { force: "true" } }, "canary");
  round.add("stopJob, startJob");
  round.add("removeJob", { query: { force: "true" } });
  const volume = `${job}_data`;
  round.add("planForget, forgetVolume", { id: volume });
  round.add("adoptVolume", { id: "a", body: { volume, slot: 1, job } });
  round.add("DELETE /volumes/{id}", { id: volume });
  const huge = serviceSpec("web", { reservations: { cpuMilli: 0, memoryMib: 2e6, diskMib: 0 } });
  const spec = jobSpec(`waits${number}`, huge);
  round.add("restoreJob", { id: spec.name, body: { spec, stopped: [], version: 1 } }, "too large");
  round.add("removeJob", { id: spec.name, query: { force: "true" } }, "too large");
  const trial = { id: `trial${number}` };
  const isolation = { of: job, purpose: "trial", without: [], domain: null, allowed: ["outbound"] };
  const restored = { spec: { ...spec, name: trial.id }, stopped: [], version: 1, isolation };
  round.add("restoreJob", { ...trial, body: restored }, "isolated");
  round.add("getClone", trial);
  const permissions = ["schedules", "backups"];
  round.add("allowClone", { ...trial, body: { permissions, isAllowed: true } });
  round.add("removeJob", { ...trial, query: { force: "true" } }, "isolated");
}

const FREE = "{services: {db: {image: redis, volumes: [data:/data]}}, volumes: {data: {}}}";

function movedData(round: Round): void {
  const [{ state }, job] = [round, `data${round.number}`];
  const id = `${job}_data`;
  const kept = () => present(keptOf(state, { name: id, slot: 1 })[0], "a node keeps the data");
  round.add("putJob", { id: job, body: { compose: FREE } }, "movable");
  round.add("copyVolume", { id });
  round.add("planRecovery", () => ({ id, query: { from: kept().nodeName } }));
  round.add("recoverVolume", () => ({
    id,
    body: { node: kept().nodeName, generation: kept().generation, despiteOwner: true },
  }));
  round.add("acceptVolume", { id });
  round.add("createJobSnapshot", { id: job });
  round.add("listJobSnapshots", { id: job });
  const snapshot = (): string => String(snapshotsOf(state, job)[0]?.id);
  round.add("planSnapshotRestore", () => ({ id: job, query: { snapshot: snapshot() } }));
  round.add("restoreJobSnapshot, removeJobSnapshot", () => ({ id: job, name: snapshot() }));
  round.add("moveVolume", () => ({ id, body: { node: kept().nodeName } }));
  round.add("cancelVolumeOperation", { id: "over" });
  round.add("pruneVolumeData", () => ({
    body: { kept: [{ volume: id, node: kept().node, generation: kept().generation }] },
  }));
  round.add("removeJob", { id: job, query: { force: "true" } }, "movable");
}

function nodes(round: Round): void {
  const { state, job, number } = round;
  round.add("labelNode", { body: { labels: { a: "b" } } });
  round.add("getNode, cordonNode, drainNode, getDrain, uncordonNode");
  round.add("POST /nodes/{id}/update", () => ({
    query: { version: String(editIndex(present(state.findNode(job), "the node exists"))) },
    body: { Role: "manager", Availability: "pause" },
  }));
  round.add("setNodeRole", { body: { role: "member" } });
  round.add("renameNode", { body: { name: `renamed${number}` } });
  round.add("leaveCluster", { id: `renamed${number}` });
  for (const [i, route] of ["removeNode", "DELETE /nodes/{id}"].entries()) {
    round.add(route, () => {
      round.addNode(`spare${i}-${number}`);
      return { id: `spare${i}-${number}`, query: { force: "true" } };
    });
  }
}
