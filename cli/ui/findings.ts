import type { ClusterView } from "../../contract/cluster.ts";
import type { DomainView } from "../../contract/ingress.ts";
import type { JobView, ServiceView } from "../../contract/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { Finding, Tone } from "../../contract/page.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { someInWords } from "../../lib/words.ts";
import { overlayTroubles } from "../output/overlay-warnings.ts";
import { isAway, isTrouble, taskBadge, worstFirst } from "./badges.ts";
import { ENABLE, problemText, routeBadge } from "./domains.ts";
import { lacksIngress } from "./ingress-watch.ts";
import type { IngressSeen, Snapshot } from "./snapshot.ts";
import { counted, type Orch, sentences } from "./words.ts";

/* Answers "is anything wrong, and why?" from a snapshot. No I/O. */

/** An update that went back by itself is a problem for this long. */
const ROLLED_BACK_MS = 24 * 3_600_000;

/** A task that has failed several times counts as well again when it has run for this long. */
const STEADY_MS = 30_000;

/** What to do: a purpose, and the words of the command. */
type Remedy = readonly [purpose: string, ...words: string[]];
type Draft = readonly [tone: Tone, title: string, reason: string, ...remedies: Remedy[]];

/** Problems come first. Among them, those of machines come before those of jobs, their effects. */
export function findingsOf(snapshot: Snapshot, dateMs: number, orch: Orch): readonly Finding[] {
  const { cluster, nodes, jobs, tasks, culprits, ingress } = snapshot;
  const about =
    (subject: Finding["about"]) =>
    ([tone, title, reason, ...remedies]: Draft): Finding => ({
      tone,
      title,
      reason: sentences(reason),
      about: subject,
      commands: remedies.map(([purpose, ...words]) => ({ purpose, command: orch(...words) })),
    });
  const ofJob = (job: JobView): readonly Finding[] => {
    const byService = Map.groupBy(tasks.get(job.name) ?? [], ({ service }) => service);
    return job.services
      .flatMap((service) => {
        const culprit = culprits.get(job.name)?.find((task) => task.service === service.name);
        return [
          ...ofRollout(job, service, culprit, dateMs),
          ...ofService(job, service, byService.get(service.name) ?? [], dateMs),
        ];
      })
      .map(about({ kind: "job", name: job.name }));
  };
  return [
    ...(cluster === null ? [] : ofCluster(cluster, nodes)).map(about(null)),
    ...nodes.flatMap((node) =>
      ofNode(node, cluster?.quorum === true).map(about({ kind: "node", name: node.name })),
    ),
    ...ofOverlay(nodes).map(about(null)),
    ...jobs.filter(({ oneOff }) => oneOff === undefined).flatMap(ofJob),
    ...ofIngress(ingress).map(about(null)),
    ...ofProxies(ingress).map(([name, draft]) => about({ kind: "node", name })(draft)),
    ...[...Map.groupBy(ingress.domains ?? [], ({ job }) => job)].flatMap(([name, routes]) =>
      ofRoutes(name, routes).map(about({ kind: "job", name })),
    ),
  ].toSorted((a, b) => rankOf(a) - rankOf(b) || worstFirst(a.tone, b.tone));
}

function rankOf({ tone, about }: Finding): number {
  return isTrouble(tone) ? Number(about?.kind === "job") : 2;
}

/** The command that says more about a task in trouble. Only one that has run has output. */
function lookAt(task: TaskView, target: string): Remedy {
  if (task.state === "pending") return ["See why no node takes it", "why", task.slot];
  if (task.state === "unknown") return DOCTOR;
  if (task.startedAt === null)
    return ["See its attempts", "ps", "--all", `${task.job}.${task.service}`];
  return ["Read its output", "logs", "--tail", "50", target];
}

const STATUS: Remedy = ["See the voters", "cluster", "status"];
const DOCTOR: Remedy = ["Check the machines", "doctor"];

function ofCluster(cluster: ClusterView, nodes: readonly NodeView[]): readonly Draft[] {
  const drafts: Draft[] = [];
  const { voters, quorum, massFailureHold: hold, upgrade } = cluster;
  const away = nodes.filter((node) => voters.includes(node.id) && isAway(node));
  const needed = Math.floor(voters.length / 2) + 1;
  const reason = `The cluster needs ${needed} of its ${counted(voters.length, "voter")}`;
  const silent =
    away.length > 0 ? `No answer from ${someInWords(away.map(({ name }) => name))}` : "";
  if (!quorum) {
    const effect =
      "Tasks keep running, but nothing is changed or replaced. Start the voters again. If they are gone for good, see `orch cluster recover --help`";
    drafts.push(["bad", "The cluster has no quorum", sentences(reason, silent, effect), STATUS]);
  } else if (away.length > 0 && voters.length - away.length <= needed)
    drafts.push(["warn", "One more lost voter ends the quorum", sentences(reason, silent), STATUS]);
  if (hold !== null)
    drafts.push([
      "bad",
      `${counted(hold.held, "lost task")} will not be replaced yet`,
      `${hold.down} of ${hold.nodes} nodes went down together, so the cluster waits for their return`,
      ["Replace the tasks now", "cluster", "release"],
    ]);
  if (upgrade)
    drafts.push(["idle", "An upgrade is not finalized", "Its new features are still off", STATUS]);
  return drafts;
}

function ofNode(node: NodeView, hasQuorum: boolean): readonly Draft[] {
  const { name, status, suspectedBy, diskPressure, engineLostAt } = node;
  const observers = someInWords(suspectedBy.map((each) => each.name).toSorted());
  const seen =
    observers === "" ? "The manager has lost it" : `It cannot be reached from ${observers}`;
  if (status === "down") {
    const reason = sentences(seen, "If its machine runs, `orch node start` there brings it back");
    const removal: Remedy[] = hasQuorum ? [["If it is gone for good", "node", "rm", name]] : [];
    return [["bad", `Node ${name} is down`, reason, ...removal]];
  }
  if (isAway(node)) return [["warn", `Node ${name} does not answer`, seen, DOCTOR]];
  const drafts: Draft[] = [];
  if (engineLostAt !== null) {
    const reason = "Its engine has stopped answering, so the node starts no containers";
    drafts.push(["bad", `Node ${name} has lost Docker`, reason, DOCTOR]);
  }
  if (diskPressure !== null) {
    const disk = diskPressure.disk === "engine" ? "Docker" : "its data folder";
    const reason = `The disk of ${disk} ${diskPressure.lacks === "bytes" ? "is almost full" : "has few free inodes"}`;
    drafts.push(["warn", `Node ${name} is short of disk space`, reason, DOCTOR]);
  }
  if (status === "draining" || status === "cordoned") {
    const reason = `It takes no new tasks, and has ${counted(node.tasks ?? 0, "task")}`;
    const undo: Remedy = ["Let it take tasks again", "node", "undrain", name];
    const isMoving = status === "draining" && (node.tasks ?? 0) > 0;
    const wait: Remedy[] = isMoving
      ? [["See which tasks stay, and why", "node", "drain", name]]
      : [];
    drafts.push([isMoving ? "busy" : "idle", `Node ${name} is ${status}`, reason, ...wait, undo]);
  }
  return drafts;
}

function ofOverlay(nodes: readonly NodeView[]): readonly Draft[] {
  const [first, ...others] = overlayTroubles(nodes);
  if (first === undefined) return [];
  const more = others.length > 0 ? `This affects ${counted(others.length, "more node")}` : "";
  return [["warn", "The network between the nodes has a fault", sentences(first, more), DOCTOR]];
}

const DOMAINS: Remedy = ["See all routes", "domain", "ls"];
const PROXIES: Remedy = ["See all proxies", "ingress", "status"];

function ofIngress({ domains, fault }: IngressSeen): readonly Draft[] {
  if (fault !== null && !lacksIngress(fault))
    return [["warn", "The state of the ingress is unknown", problemText(fault), PROXIES]];
  const off = new Set(domains?.flatMap(({ domain, state }) => (state === "off" ? domain : [])));
  if (off.size === 0) return [];
  const reason = `No node serves ${someInWords([...off])}`;
  return [["warn", "The ingress is not enabled", reason, ["Enable it", ...ENABLE]]];
}

/** A proxy whose state is unknown is left out, because its node has a finding. */
function ofProxies({ status }: IngressSeen): readonly (readonly [node: string, Draft])[] {
  return (status?.proxies ?? [])
    .filter(({ state }) => state === "failing")
    .map(({ name, problem }) => [
      name,
      ["bad", `The proxy of ${name} fails`, problemText(problem), PROXIES],
    ]);
}

/** One cause often hits all routes of a job, so they share a finding. */
function ofRoutes(job: string, routes: readonly DomainView[]): readonly Draft[] {
  const byTone = Map.groupBy(
    routes.filter(({ state }) => state !== "off"),
    (route) => routeBadge(route).tone,
  );
  const draft = (tone: Tone, one: (name: string) => string, many: string): readonly Draft[] => {
    const own = byTone.get(tone) ?? [];
    const [first, ...others] = new Set(
      own.map(({ domain, path }) => (tone === "bad" && path !== "/" ? domain + path : domain)),
    );
    if (first === undefined) return [];
    const reason =
      problemText(own[0]?.problem ?? null) || "Its certificate or the proxies are being set up";
    if (others.length === 0) return [[tone, one(first), reason, DOMAINS]];
    const rest = `Also affected: ${someInWords(others)}`;
    const title = `${others.length + 1} ${many}`;
    return [[tone, title, sentences(`${first}: ${reason}`, rest), DOMAINS]];
  };
  return [
    ...draft("bad", (name) => `${name} is not served`, `routes of ${job} are not served`),
    ...draft(
      "warn",
      (name) => `The certificate of ${name} is not being renewed`,
      `certificates of ${job} are not being renewed`,
    ),
    ...draft("busy", (name) => `${name} is not served yet`, `domains of ${job} are not served yet`),
  ];
}

function ofService(
  job: JobView,
  service: ServiceView,
  tasks: readonly TaskView[],
  dateMs: number,
): readonly Draft[] {
  const name = `${job.name}.${service.name}`;
  const { schedule, desired, healthy, complete, ended = 0, rollout, message } = service;
  const logs: Remedy = ["Read its output", "logs", "--tail", "50", name];
  const stuck = tasks.find((task) => isTrouble(taskBadge(task, false).tone));
  const look = stuck === undefined ? logs : lookAt(stuck, name);
  if (schedule !== undefined) {
    const last = schedule.runs.find(({ state }) => state !== "running");
    if (desired > 0 && stuck?.state === "pending")
      return [["warn", `The run of ${name} cannot begin`, stuck.message, look]];
    if (last?.state !== "failed" || schedule.nextAt === null) return [];
    if (last.isUnknown === true)
      return [["warn", `The last run of ${name} has an unknown outcome`, message, logs]];
    const again: Remedy = ["Run it again", "job", "trigger", name];
    return [["warn", `The last run of ${name} has failed`, message, logs, again]];
  }
  const drafts: Draft[] = [];
  const working = healthy + complete - ended;
  if (service.type === "system" && message.startsWith("no ready node"))
    drafts.push(["warn", `${name} runs on no node`, message, ["See the nodes", "node", "ls"]]);
  // An ended service that should still run makes its job degraded.
  else if (ended > 0 && (job.status === "running" || job.status === "complete"))
    drafts.push(["idle", `${name} has ended`, message, logs]);
  else if (working < desired && (stuck !== undefined || ended > 0 || (service.unknown ?? 0) > 0)) {
    const isBatch = service.type === "batch" || service.type === "system-batch";
    const title = isBatch
      ? `${name} cannot finish its work`
      : working === 0
        ? `${name} is down`
        : `${name} has ${working} of ${desired} tasks`;
    drafts.push([working === 0 ? "bad" : "warn", title, message, look]);
  } else if (working < desired && rollout?.state !== "running")
    drafts.push([
      "busy",
      `${name} is ${service.running > healthy ? "not healthy yet" : "starting"}`,
      message,
    ]);
  else if (
    job.status === "degraded" &&
    tasks.some((task) => keepsFailing(task, dateMs)) &&
    message !== ""
  )
    drafts.push(["warn", `${name} keeps failing`, message, logs]);
  return drafts;
}

function keepsFailing({ attempts, startedAt }: TaskView, dateMs: number): boolean {
  return attempts > 2 && startedAt !== null && dateMs - Date.parse(startedAt) < STEADY_MS;
}

function ofRollout(
  job: JobView,
  { name: service, rollout }: ServiceView,
  culprit: TaskView | undefined,
  dateMs: number,
): readonly Draft[] {
  if (rollout === undefined) return [];
  const name = `${job.name}.${service}`;
  // The logs of the service would be those of its old tasks.
  const logs: Remedy =
    culprit === undefined ? ["See its attempts", "ps", "--all", name] : lookAt(culprit, culprit.id);
  const { kind, state, message, failure } = rollout;
  const reason = sentences(failure, message);
  if (state === "paused")
    return [
      ["bad", `The ${kind} of ${name} has failed`, reason, logs, ["Go back", "rollback", job.name]],
    ];
  if (state === "running")
    return failure === null
      ? [["busy", `${name} gets version ${rollout.version}`, message]]
      : [["warn", `The update of ${name} is failing`, reason, logs]];
  const isRecent = dateMs - Date.parse(job.updatedAt) < ROLLED_BACK_MS;
  if (kind !== "rollback" || failure === null || !isRecent) return [];
  const versions: Remedy = ["See its versions", "job", "history", job.name];
  return [
    ["warn", `The update of ${name} has failed, and was rolled back`, failure, logs, versions],
  ];
}
