import { setMaxListeners } from "node:events";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Engines } from "../../../runtime/engines.ts";
import { type NodeId, nodeId, taskId } from "../../../state/ids.ts";
import { takenPorts } from "../../../state/overlay/handover.ts";
import { fixedIngressPorts } from "../../../state/overlay/networks.ts";
import { MAX_FOUND_PATHS } from "../../../state/schemas/job.ts";
import { since } from "../../../state/schemas/levels.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import { type Inspector, MAX_PROBED, type NamedNode, type PathLook } from "../../api/backend.ts";
import type { DoctorView } from "../../../contract/doctor.ts";
import {
  type CheckStepView,
  type ListenerView,
  liveOverlaySchema,
  type LiveOverlayView,
  stepsSchema,
  type Trial,
  trialSchema,
} from "../../../contract/overlay.ts";
import type { TaskView } from "../../../contract/tasks.ts";
import type { NodeLoop } from "../../event-loop.ts";
import {
  copiesOn,
  copiesSchema,
  type ImageQuestion,
  imageQuestionSchema,
  type Surveyed,
} from "../../images/survey.ts";
import type { PeerPaths } from "../../peers/paths.ts";
import { findListeners, type Listener } from "./listeners.ts";
import type { LocalOverlay } from "./local-overlay.ts";
import { PathLooks } from "../../machine/path-looks.ts";
import { tryPath } from "./trial.ts";
import { pathSchema } from "../../../state/schemas/mount.ts";

/** How long a submission waits for all nodes together. */
const SURVEY_MS = 5_000;
/** How long a command that waits for a job waits for the ports of its tasks. */
const PROBE_MS = 2_000;
/** All questions may pass through one relay, which limits the streams of a peer. */
const PARALLEL_NODES = 24;

export const questionSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("status") }),
  z.object({ kind: z.literal("listeners"), ports: z.array(z.string()) }),
  since(2, z.object({ kind: z.literal("paths"), paths: z.array(pathSchema).max(MAX_FOUND_PATHS) })),
  z.object({ kind: z.literal("trial"), trial: trialSchema }),
  since(2, z.object({ kind: z.literal("checkup"), peers: z.array(z.string()).max(16) })),
  since(2, imageQuestionSchema),
  since(2, z.object({ kind: z.literal("probe"), tasks: z.array(z.string()).max(MAX_PROBED) })),
]);
type Question = z.infer<typeof questionSchema>;

const listenersSchema = z.array(z.object({ port: z.string(), program: z.string() }));
const probesSchema = z.array(z.array(z.int()).nullable());
const looksSchema = z.array(
  z.object({
    kind: z.enum(["content", "empty", "missing", "unknown"]),
    identity: z.string(),
    isOnNetwork: z.boolean(),
  }),
);
const nodesSchema = z.array(z.object({ id: z.string(), name: z.string() }));
const newPortsSchema = z.object({ ports: z.array(z.string()), nodes: nodesSchema });

/** Asks a node for its checkup. No `old` node passes the question on. */
export type AskForCheckup = (
  node: NamedNode,
  peers: string[],
  old: ReadonlySet<string>,
  signal: AbortSignal,
) => Promise<unknown>;

export interface Doctor {
  checkQuickly(): Promise<DoctorView>;
  checkCluster(ask: AskForCheckup, leftMs: number): Promise<DoctorView>;
  /** Checks this machine, and the paths to the nodes with these ids. */
  answer(peers: readonly string[]): Promise<unknown>;
}

interface Parts {
  readonly self: NodeId;
  readonly local: Pick<NodeLoop, "request"> & { readonly overlay: LocalOverlay };
  readonly engines?: Partial<Pick<Engines, "images" | "perform">>;
  readonly paths: Pick<PeerPaths, "read">;
  readonly job: (
    name: string,
    timeoutMs: number,
  ) => Promise<{ readonly spec: JobSpec } | undefined>;
  /** Yields what `answer` returns on `peer`, or on the node `onward` behind it. */
  readonly send: (
    peer: NodeId,
    onward: NodeId | null,
    question: Question,
    signal: AbortSignal,
  ) => AsyncIterable<unknown>;
}

/** Asks any node what only its own machine knows, and answers such questions. */
export class NodeInspector implements Inspector {
  /** Null while the node starts. */
  doctor: Doctor | null = null;
  readonly #parts: Parts;
  readonly #looks = new PathLooks();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  async status(node: NamedNode, leftMs: number): Promise<LiveOverlayView> {
    return liveOverlaySchema.parse(
      await this.#ask(node, { kind: "status" }, AbortSignal.timeout(leftMs)),
    );
  }

  async checkMachines(isQuick: boolean, leftMs: number): Promise<DoctorView> {
    if (isQuick) return this.#doctor.checkQuickly();
    const ask: AskForCheckup = (node, peers, old, signal) =>
      this.#ask(node, { kind: "checkup", peers }, signal, old);
    return this.#doctor.checkCluster(ask, leftMs);
  }

  get #doctor(): Doctor {
    if (this.doctor !== null) return this.doctor;
    throw new OrchError(fault("unreachable", "The node is still starting", "Try again."));
  }

  async tryPath(trial: Trial, leftMs: number): Promise<readonly CheckStepView[]> {
    const node = { id: trial.node, name: trial.nodeName };
    return stepsSchema.parse(
      await this.#ask(node, { kind: "trial", trial }, AbortSignal.timeout(leftMs)),
    );
  }

  lookAtPaths(
    nodes: readonly NamedNode[],
    paths: readonly string[],
    leftMs: number,
  ): Promise<ReadonlyMap<string, readonly PathLook[]>> {
    const limitMs = Math.min(SURVEY_MS, Math.ceil(leftMs / 4));
    return this.#askAll(nodes, { kind: "paths", paths: [...paths] }, looksSchema, limitMs);
  }

  async listenersOf(tasks: readonly TaskView[], leftMs: number): Promise<readonly ListenerView[]> {
    const names = new Map(tasks.map(({ node, nodeName }) => [node, nodeName]));
    const nodes = [...names].flatMap(([id, name]) => (id === null ? [] : { id, name: name ?? id }));
    const question: Question = { kind: "probe", tasks: tasks.map(({ id }) => id) };
    const limitMs = Math.min(PROBE_MS, Math.ceil(leftMs / 2));
    const answers = await this.#askAll(nodes, question, probesSchema, limitMs);
    return tasks.map(({ id, service, node, image, ports }, i) => {
      // A process listens on a port of the machine, which is another one for each task.
      const inSpec = (port: number): number =>
        (image === null ? ports.find(({ host }) => host === port)?.container : port) ?? port;
      return { task: id, service, ports: answers.get(node ?? "")?.[i]?.map(inSpec) ?? null };
    });
  }

  /** Returns null for a task of another node. */
  #probe(task: string): Promise<readonly number[] | null> {
    const { engines } = this.#parts;
    return new Promise((resolve) => {
      if (engines?.perform === undefined) resolve(null);
      else
        engines.perform({ kind: "probe", task: taskId(task) }, (outcome) =>
          resolve(outcome.kind === "done" ? (outcome.ports ?? null) : null),
        );
    });
  }

  async requireFreePorts(
    job: JobSpec | string,
    runs: (service: string) => boolean,
    leftMs: number,
  ): Promise<readonly string[]> {
    // Each of the three waits gets a quarter of the time, so that some is left for the write.
    const limitMs = Math.ceil(leftMs / 4);
    const spec = typeof job === "string" ? (await this.#parts.job(job, limitMs))?.spec : job;
    const owners = new Map(
      spec?.services.flatMap((service) =>
        runs(service.name) && takenPorts(service) === null
          ? fixedIngressPorts(service).map((port) => [port, service.name] as const)
          : [],
      ),
    );
    if (spec === undefined || owners.size === 0) return [];
    const response = await this.#parts.local.request(
      { kind: "read", query: { kind: "new-ports", spec }, stale: false },
      limitMs,
    );
    if (response.kind === "refused") return ["all nodes"];
    const news = newPortsSchema.parse(response.body);
    const ports = news.ports.filter((port) => owners.has(port));
    if (ports.length === 0) return [];
    const { listeners, silent } = await this.#survey(
      news.nodes,
      ports,
      Math.min(SURVEY_MS, limitMs),
    );
    const [first] = listeners;
    if (first === undefined) return silent;
    const { port, program, node } = first;
    const more = listeners.length > 1 ? ` --json shows all ${listeners.length} conflicts.` : "";
    throw new OrchError(
      fault(
        "conflict",
        `${spec.name}.${owners.get(port)} cannot publish port ${port}, because ${program} listens on it on node ${node}`,
        `Every node answers a published port. Choose another port, stop that program, or use \`mode: host\` on other nodes.${more}`,
        { job: spec.name, listeners },
      ),
    );
  }

  /** Asks the nodes that may run a service about its image. Returns none if they are not known. */
  async findImage(
    service: ServiceSpec,
    question: ImageQuestion,
    limitMs: number,
  ): Promise<readonly Surveyed[]> {
    const query = { kind: "eligible-nodes", service } as const;
    const response = await this.#parts.local.request(
      { kind: "read", query, stale: false },
      limitMs,
    );
    if (response.kind === "refused") return [];
    const nodes = nodesSchema.parse(response.body);
    const answers = await this.#askAll(nodes, question, copiesSchema, limitMs);
    return nodes.map(({ id, name }) => ({ id: nodeId(id), name, copies: answers.get(id) }));
  }

  async #survey(
    nodes: readonly NamedNode[],
    ports: string[],
    limitMs: number,
  ): Promise<{ listeners: (Listener & { node: string })[]; silent: string[] }> {
    const question = { kind: "listeners", ports } as const;
    const answers = await this.#askAll(nodes, question, listenersSchema, limitMs);
    return {
      listeners: nodes.flatMap(
        ({ id, name }) => answers.get(id)?.map((each) => ({ ...each, node: name })) ?? [],
      ),
      silent: nodes.filter(({ id }) => !answers.has(id)).map(({ name }) => name),
    };
  }

  /** Returns the valid answers that arrive in time, by the id of the node. */
  async #askAll<Answer>(
    nodes: readonly NamedNode[],
    question: Question,
    schema: z.ZodType<Answer>,
    limitMs: number,
  ): Promise<ReadonlyMap<string, Answer>> {
    const signal = AbortSignal.timeout(limitMs);
    setMaxListeners(0, signal);
    const answers = new Map<string, Answer>();
    const queue = nodes.values();
    const work = async (): Promise<void> => {
      for (const node of queue) {
        const answer = schema.safeParse(await this.#ask(node, question, signal).catch(() => null));
        if (answer.success) answers.set(node.id, answer.data);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_NODES }, work));
    return answers;
  }

  async answer(question: Question): Promise<unknown> {
    const { overlay } = this.#parts.local;
    if (question.kind === "listeners") return findListeners(overlay, question.ports);
    if (question.kind === "probe") return Promise.all(question.tasks.map((id) => this.#probe(id)));
    if (question.kind === "paths") return this.#looks.at(question.paths);
    if (question.kind === "image") return copiesOn(this.#parts.engines?.images, question);
    if (question.kind === "checkup") return this.#doctor.answer(question.peers);
    if (question.kind === "trial") return tryPath(overlay, question.trial);
    const { facts, isUserspace, peers, ports, refusedPorts, error } = await overlay.status();
    const wireguard = facts.kind === "off" ? null : isUserspace ? "userspace" : "kernel";
    const tunnels = peers.map(({ isSilent, via, ...peer }) => ({
      ...peer,
      silent: isSilent,
      via: via && (overlay.directory.peers.get(via)?.name ?? via),
    }));
    return { wireguard, tunnels, ports, refusedPorts, error } satisfies LiveOverlayView;
  }

  /** Throws OrchError `unreachable` if `signal` aborts before the answer. */
  async #ask(
    { id, name }: NamedNode,
    question: Question,
    signal: AbortSignal,
    unfit?: ReadonlySet<string>,
  ): Promise<unknown> {
    const { self, paths, send } = this.#parts;
    const late = new OrchError(
      fault(
        "unreachable",
        `Node ${name} did not answer in time`,
        "`orch node ls` shows whether it is up.",
        { node: id },
      ),
    );
    if (signal.aborted) throw late;
    const open = (peer: NodeId, onward: NodeId | null): AsyncIterable<unknown> => {
      // After this error, the next relay is tried.
      if (unfit?.has(peer) === true) throw late;
      return send(peer, onward, question, signal);
    };
    const remote = async (): Promise<unknown> => {
      for await (const answer of paths.read(nodeId(id), "The answer", open, signal)) return answer;
      throw late;
    };
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(late), { once: true });
      (id === self ? this.answer(question) : remote()).then(resolve, reject);
    });
  }
}
