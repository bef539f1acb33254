import type { ClusterView } from "../contract/cluster.ts";
import type { Condition } from "../contract/conditions.ts";
import type { NodeView } from "../contract/nodes.ts";
import { counted, listInWords, sentences, someInWords } from "../lib/words.ts";
import { slotName } from "../state/ids.ts";
import { describeOomKill, type OomKill } from "../state/nodes/oom-kill.ts";
import type { Task } from "../state/tasks/task.ts";
import { about, advice, DOCTOR, type Draft } from "./condition.ts";

/** A node without the log knows only whether there is a manager. */
type ClusterFacts = Pick<ClusterView, "quorum"> & Partial<ClusterView>;
type NodeFacts = NodeView & {
  readonly downAt?: string;
  /** Whether it has a session with the manager. */
  readonly isHeard?: boolean | undefined;
};

/** The conditions of the cluster itself and of its nodes. */
export function machineConditions(
  cluster: ClusterFacts,
  nodes: readonly NodeFacts[],
): readonly Condition[] {
  return [
    ...about("cluster", "", ofCluster(cluster, nodes)),
    ...nodes.flatMap((node) => about("node", node.name, ofNode(node, cluster.quorum))),
    ...nodes.flatMap((node) => about("node", node.name, ofPorts(node))),
  ];
}

/** A recent kill for lack of memory on a node that has these tasks. */
export function oomConditions(
  node: string,
  kill: OomKill,
  tasks: readonly Task[],
): readonly Condition[] {
  const task = tasks.find(({ containerId }) => containerId && kill.cgroup.includes(containerId));
  const [severity, summary, next] = kill.isAtLimit
    ? (["info", `A process on ${node} ran out of memory`, "Raise that limit"] as const)
    : (["warning", `Node ${node} ran out of memory`, "Give the services a `mem_limit`"] as const);
  const owner = task && slotName(task.job, task.service, task.slot);
  const cause = sentences(`The kernel ${describeOomKill(kill, owner)}`, next);
  const diagnosis = advice("See what uses the memory", "stats");
  return about("node", node, [
    { code: "out-of-memory", severity, summary, cause, task: task?.id ?? null, diagnosis },
  ]);
}

/** Without a manager, a node's status is only its last known one. Its observers know more. */
export function isAway({ status, suspectedBy }: NodeView): boolean {
  return status === "down" || status === "suspect" || suspectedBy.length > 0;
}

function* ofCluster(cluster: ClusterFacts, nodes: readonly NodeView[]): Iterable<Draft> {
  const { voters = [], quorum, massFailureHold: hold, upgrade } = cluster;
  const away = nodes.filter((node) => voters.includes(node.id) && isAway(node));
  const needed = Math.floor(voters.length / 2) + 1;
  const diagnosis = advice("See the voters", "cluster", "status");
  const votes = sentences(
    voters.length > 0
      ? `The cluster needs ${needed} of its ${counted(voters.length, "voter")}`
      : "",
    away.length > 0 ? `No answer from ${someInWords(away.map(({ name }) => name))}` : "",
  );
  if (!quorum) {
    const effect =
      "Tasks keep running, but nothing is changed or replaced. Start the voters again. If they are gone for good, see `orch cluster recover --help`";
    const [summary, cause] = ["The cluster has no quorum", sentences(votes, effect)];
    yield { code: "no-quorum", severity: "critical", summary, cause, diagnosis };
  } else if (away.length > 0 && voters.length - away.length <= needed) {
    const summary = "One more lost voter ends the quorum";
    yield { code: "quorum-at-risk", severity: "warning", summary, cause: votes, diagnosis };
  }
  if (hold)
    yield {
      code: "mass-failure-hold",
      severity: "critical",
      summary: `${counted(hold.held, "lost task")} will not be replaced yet`,
      cause: `${hold.down} of ${hold.nodes} nodes went down together, so the cluster waits for their return`,
      since: hold.since,
      remedy: advice("Replace the tasks now", "cluster", "release"),
    };
  if (upgrade) {
    const [summary, cause] = ["An upgrade is not finalized", "Its new features are still off"];
    yield { code: "upgrade-unfinished", severity: "info", summary, cause, diagnosis };
  }
  const [first, ...others] = overlayTroubles(nodes);
  if (first === undefined) return;
  const more = others.length > 0 ? `This affects ${counted(others.length, "more node")}` : "";
  const [summary, cause] = ["The network between the nodes has a fault", sentences(first, more)];
  yield { code: "overlay-broken", severity: "warning", summary, cause, diagnosis: DOCTOR };
}

function* ofNode(node: NodeFacts, hasQuorum: boolean): Iterable<Draft> {
  const { name, status, suspectedBy, diskPressure, engineLostAt: since } = node;
  const texts = (what: string, cause: string): Pick<Draft, "summary" | "cause" | "diagnosis"> => ({
    summary: `Node ${name} ${what}`,
    cause,
    diagnosis: DOCTOR,
  });
  const observers = someInWords(suspectedBy.map((each) => each.name).toSorted());
  const seen = observers ? `It cannot be reached from ${observers}` : "The manager has lost it";
  if (status === "down" && node.isHeard === true && observers === "")
    return yield {
      code: "node-down",
      severity: "critical",
      ...texts(
        "is down",
        "It answers again, but has failed often. It gets tasks when it has stayed up",
      ),
      since: node.downAt ?? null,
    };
  if (status === "down")
    return yield {
      code: "node-down",
      severity: "critical",
      summary: `Node ${name} is down`,
      cause: `${seen}. If its machine runs, \`orch node start\` there brings it back`,
      since: node.downAt ?? null,
      remedy: hasQuorum ? advice("If it is gone for good", "node", "rm", name) : null,
    };
  if (isAway(node))
    return yield { code: "node-silent", severity: "warning", ...texts("does not answer", seen) };
  if (since !== null) {
    const cause =
      "Its engine has stopped answering, so the node starts no containers. Start Docker there";
    yield { code: "engine-lost", severity: "critical", ...texts("has lost Docker", cause), since };
  }
  if (diskPressure !== null) {
    const disk = diskPressure.disk === "engine" ? "Docker" : "its data folder";
    const cause = `The disk of ${disk} ${diskPressure.lacks === "bytes" ? "is almost full" : "has few free inodes"}`;
    yield { code: "disk-pressure", severity: "warning", ...texts("is short of disk space", cause) };
  }
  if (status !== "draining" && status !== "cordoned") return;
  const isMoving = status === "draining" && (node.tasks ?? 0) > 0;
  const cause = sentences(
    `It takes no new tasks, and has ${counted(node.tasks ?? 0, "task")}`,
    node.degradedSince === undefined ? "" : "It is still degraded",
  );
  yield {
    code: "node-closed",
    severity: isMoving ? "progress" : "info",
    ...texts(status === "draining" && node.tasks === 0 ? "is drained" : `is ${status}`, cause),
    remedy: advice(
      "Let it take tasks again",
      "node",
      status === "cordoned" ? "uncordon" : "undrain",
      name,
    ),
    diagnosis: isMoving ? advice("See which tasks stay, and why", "node", "drain", name) : null,
  };
}

function* ofPorts({ name, status, overlay }: NodeView): Iterable<Draft> {
  const conflicts = status !== "down" && overlay?.status === "on" ? (overlay.conflicts ?? []) : [];
  if (conflicts.length === 0) return;
  const ports = someInWords(conflicts.map(({ port, job }) => `port ${port} of ${job}`));
  const programs = someInWords([...new Set(conflicts.map(({ program }) => program))]);
  yield {
    code: "port-conflict",
    severity: "warning",
    summary: `Node ${name} does not answer ${ports}`,
    cause: sentences(
      `It has found ${programs} listening there, and leaves the port alone even if that ends`,
      "Stop that program and repeat `orch run`, or publish another port, or use `mode: host`",
    ),
  };
}

/** What is wrong with the overlay of each node. Nodes that all use one engine need none. */
export function overlayTroubles(nodes: readonly NodeView[]): readonly string[] {
  const engines = new Set(nodes.flatMap(({ engineId }) => engineId ?? []));
  const isNeeded = engines.size > 1 || nodes.some(({ overlay }) => overlay?.status === "on");
  return nodes.flatMap(({ name, status, overlay }) => {
    if (!isNeeded || status === "down" || overlay === null) return [];
    if (overlay.status === "off")
      return `${name} has no overlay, because ${overlay.reason}. ${overlay.hint}`.trim();
    if (overlay.unreachable.length === 0) return [];
    return `The tunnel of ${name} has no direct path to ${listInWords(overlay.unreachable)}. A firewall or NAT may drop UDP port ${overlay.port}.`;
  });
}
