import { setMaxListeners } from "node:events";
import { z } from "zod";
import { fault, OrchError } from "../../lib/errors.ts";
import { type NodeId, nodeId } from "../../state/ids.ts";
import { takenPorts } from "../../state/overlay/handover.ts";
import { fixedIngressPorts } from "../../state/overlay/networks.ts";
import type { JobSpec } from "../../state/spec.ts";
import type { Inspector, NamedNode } from "../api/backend.ts";
import { liveOverlaySchema, stepsSchema, trialSchema } from "../api/overlay-schemas.ts";
import type { CheckStepView, LiveOverlayView, Trial } from "../core/views/overlay-types.ts";
import type { NodeLoop } from "../event-loop.ts";
import type { PeerPaths } from "../streams/peer-paths.ts";
import { findListeners, type Listener } from "./listeners.ts";
import type { LocalOverlay } from "./local-overlay.ts";
import { tryPath } from "./trial.ts";

/** How long a submission waits for all nodes together. */
const PORTS_MS = 5_000;
/** All questions may pass through one relay, which limits the streams of a peer. */
const PARALLEL_NODES = 24;

export const questionSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("status") }),
  z.object({ kind: z.literal("listeners"), ports: z.array(z.string()) }),
  z.object({ kind: z.literal("trial"), trial: trialSchema }),
]);
type Question = z.infer<typeof questionSchema>;

const listenersSchema = z.array(z.object({ port: z.string(), program: z.string() }));
const newPortsSchema = z.object({
  ports: z.array(z.string()),
  nodes: z.array(z.object({ id: z.string(), name: z.string() })),
});

interface Parts {
  readonly self: NodeId;
  readonly local: Pick<NodeLoop, "request"> & { readonly overlay: LocalOverlay };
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
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  async status(node: NamedNode, leftMs: number): Promise<LiveOverlayView> {
    return liveOverlaySchema.parse(
      await this.#ask(node, { kind: "status" }, AbortSignal.timeout(leftMs)),
    );
  }

  async tryPath(trial: Trial, leftMs: number): Promise<readonly CheckStepView[]> {
    const node = { id: trial.node, name: trial.nodeName };
    return stepsSchema.parse(
      await this.#ask(node, { kind: "trial", trial }, AbortSignal.timeout(leftMs)),
    );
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
      Math.min(PORTS_MS, limitMs),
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

  async #survey(
    nodes: readonly NamedNode[],
    ports: string[],
    limitMs: number,
  ): Promise<{ listeners: (Listener & { node: string })[]; silent: string[] }> {
    const signal = AbortSignal.timeout(limitMs);
    setMaxListeners(0, signal);
    const answers = new Map<string, readonly Listener[] | undefined>();
    const queue = nodes.values();
    const work = async (): Promise<void> => {
      for (const node of queue) {
        const answer = await this.#ask(node, { kind: "listeners", ports }, signal).catch(
          () => null,
        );
        answers.set(node.name, listenersSchema.safeParse(answer).data);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_NODES }, work));
    const names = nodes.map(({ name }) => name);
    return {
      listeners: names.flatMap(
        (node) => answers.get(node)?.map((each) => ({ ...each, node })) ?? [],
      ),
      silent: names.filter((node) => answers.get(node) === undefined),
    };
  }

  async answer(question: Question): Promise<unknown> {
    const { overlay } = this.#parts.local;
    if (question.kind === "listeners") return findListeners(overlay, question.ports);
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
  async #ask({ id, name }: NamedNode, question: Question, signal: AbortSignal): Promise<unknown> {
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
    const open = (peer: NodeId, onward: NodeId | null): AsyncIterable<unknown> =>
      send(peer, onward, question, signal);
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
