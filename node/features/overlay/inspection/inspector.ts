import { z } from "zod";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { takenPorts } from "../../../../state/overlay/handover.ts";
import { fixedIngressPorts } from "../../../../state/overlay/networks.ts";
import type { OuterListeners } from "../../../../state/ports/exposure.ts";
import { since } from "../../../../state/schemas/levels.ts";
import type { JobSpec } from "../../../../state/spec.ts";
import { liveOverlaySchema, stepsSchema, trialSchema } from "../../../../contract/overlay.ts";
import type { CheckStepView, LiveOverlayView, Trial } from "../../../../contract/overlay.ts";
import { type LocalNode, readJob } from "../../../local-node.ts";
import type { Peers } from "../../../network/peers/peers.ts";
import { type Asker, type NamedNode, namedNodesSchema } from "../../../network/peers/request.ts";
import { findListeners, outerListeners } from "../listeners.ts";
import type { LocalOverlay } from "./local-overlay.ts";
import { tryPath } from "./trial.ts";

/** How long a submission waits for all nodes together. */
const SURVEY_MS = 5_000;

export const STATUS = {
  schema: z.object({ kind: z.literal("status") }),
  answer: liveOverlaySchema,
} as const;
export const TRIAL = {
  schema: z.object({ kind: z.literal("trial"), trial: trialSchema }),
  answer: stepsSchema,
} as const;
export const LISTENERS = {
  schema: z.object({ kind: z.literal("listeners"), ports: z.array(z.string()) }),
  answer: z.array(z.object({ port: z.string(), program: z.string() })),
} as const;
export const OUTER_LISTENERS = {
  schema: since(5, z.object({ kind: z.literal("outer-listeners") })),
  answer: LISTENERS.answer,
} as const;

const newPortsSchema = z.object({ ports: z.array(z.string()), nodes: namedNodesSchema });

type Local = Pick<LocalNode, "node" | "request">;

/** Asks nodes about their overlay. `leftMs` is the time that is left for the whole request. */
export interface OverlayInspector {
  /** Throws OrchError `unreachable`. */
  status(node: NamedNode, leftMs: number): Promise<LiveOverlayView>;
  /** Throws OrchError `unreachable`. */
  tryPath(trial: Trial, leftMs: number): Promise<readonly CheckStepView[]>;
  /** Never throws, and leaves out the nodes that do not answer. */
  outerListeners(nodes: readonly NamedNode[], leftMs: number): Promise<OuterListeners>;
  /**
   * Throws OrchError `conflict` if a program on any node listens on a port that a job would newly
   * publish. `job` is a spec, or the name of a known job. Returns the nodes that did not answer.
   * `compose`: the ports of the job's Compose project. A take-over frees them.
   */
  requireFreePorts(
    job: JobSpec | string,
    runs: (service: string) => boolean,
    leftMs: number,
    compose?: readonly {
      readonly node: string;
      readonly port: string;
      readonly isFreed: boolean;
    }[],
  ): Promise<readonly string[]>;
  /**
   * Has the nodes take the ports that they have yielded, if those are free now. `job` is a job's
   * name, or null for all ports in `only`. Returns the programs that still listen.
   */
  reclaimPorts(
    wanted: { readonly job: string | null; readonly only?: readonly string[] },
    leftMs: number,
  ): Promise<readonly { readonly node: string; readonly port: string; readonly program: string }[]>;
}

export function overlayInspector(
  peers: Peers,
  local: Local,
  overlay: LocalOverlay,
): OverlayInspector {
  const status = peers.question(STATUS, () => liveView(overlay));
  const trials = peers.question(TRIAL, ({ trial }) => tryPath(overlay, trial));
  const listeners = peers.question(LISTENERS, async ({ ports }) => {
    const found = await findListeners(overlay, ports);
    await overlay.yielded.forget(ports.filter((port) => found.every((it) => it.port !== port)));
    return found;
  });
  const outer = peers.question(OUTER_LISTENERS, () => outerListeners(overlay.site));
  return {
    outerListeners: async (nodes, leftMs) => {
      const limitMs = Math.min(SURVEY_MS, Math.ceil(leftMs / 2));
      return Object.fromEntries(await outer.all(nodes, { kind: "outer-listeners" }, limitMs));
    },
    status: (node, leftMs) => status.one(node, { kind: "status" }, AbortSignal.timeout(leftMs)),
    tryPath: (trial, leftMs) => {
      const node = { id: trial.node, name: trial.nodeName };
      const sent = { ...trial, targets: [...trial.targets] };
      return trials.one(node, { kind: "trial", trial: sent }, AbortSignal.timeout(leftMs));
    },
    requireFreePorts: portCheck(listeners, local),
    reclaimPorts: async ({ job, only }, leftMs) => {
      if (local.node.featureLevel < 5) return [];
      const limitMs = Math.min(SURVEY_MS, Math.ceil(leftMs / 4));
      const query = { kind: "yielded-ports", job } as const;
      const response = await local.request({ kind: "read", query, stale: false }, limitMs);
      if (response.kind === "refused") return [];
      const { nodes, ports: all } = newPortsSchema.parse(response.body);
      const ports = all.filter((port) => only?.includes(port) ?? true);
      if (ports.length === 0) return [];
      const answers = await listeners.all(nodes, { kind: "listeners", ports }, limitMs);
      return nodes.flatMap(
        ({ id, name }) => answers.get(id)?.map((it) => ({ ...it, node: name })) ?? [],
      );
    },
  };
}

function portCheck(
  ask: Asker<z.infer<typeof LISTENERS.schema>, z.infer<typeof LISTENERS.answer>>,
  local: Local,
): OverlayInspector["requireFreePorts"] {
  return async (job, runs, leftMs, compose = []) => {
    // Each of the three waits gets a quarter of the time, so that some is left for the write.
    const limitMs = Math.ceil(leftMs / 4);
    const spec = typeof job === "string" ? (await readJob(local, job, limitMs))?.spec : job;
    const owners = new Map(
      spec?.services.flatMap((service) =>
        runs(service.name) && takenPorts(service) === null
          ? fixedIngressPorts(service).map((port) => [port, service.name] as const)
          : [],
      ),
    );
    if (spec === undefined || owners.size === 0) return [];
    const response = await local.request(
      { kind: "read", query: { kind: "new-ports", spec }, stale: false },
      limitMs,
    );
    if (response.kind === "refused") return ["all nodes"];
    const news = newPortsSchema.parse(response.body);
    const ports = news.ports.filter((port) => owners.has(port));
    if (ports.length === 0) return [];
    const { nodes } = news;
    const answers = await ask.all(
      nodes,
      { kind: "listeners", ports },
      Math.min(SURVEY_MS, limitMs),
    );
    const ofCompose = (each: {
      node: string;
      port: string;
    }): (typeof compose)[number] | undefined =>
      compose.find(({ node, port }) => node === each.node && port === each.port);
    const listeners = nodes
      .flatMap(({ id, name }) => answers.get(id)?.map((each) => ({ ...each, node: name })) ?? [])
      .filter((each) => ofCompose(each)?.isFreed !== true);
    const [first] = listeners;
    if (first === undefined)
      return nodes.filter(({ id }) => !answers.has(id)).map(({ name }) => name);
    const { port, program, node } = first;
    const more = listeners.length > 1 ? ` --json shows all ${listeners.length} conflicts.` : "";
    throw new OrchError(
      fault(
        "conflict",
        `${spec.name}.${owners.get(port)} cannot publish port ${port}, because ${program} listens on it on node ${node}`,
        ofCompose(first)
          ? "That is the same project under Docker Compose. To replace it, add --take-over."
          : `Every node answers a published port. Choose another port, stop that program, or use \`mode: host\` on other nodes.${more}`,
        { job: spec.name, listeners },
      ),
    );
  };
}

async function liveView(overlay: LocalOverlay): Promise<LiveOverlayView> {
  const { facts, isUserspace, peers, ports, refusedPorts, error } = await overlay.status();
  const wireguard = facts.kind === "off" ? null : isUserspace ? "userspace" : "kernel";
  const tunnels = peers.map(({ isSilent, via, ...peer }) => ({
    ...peer,
    silent: isSilent,
    via: via && (overlay.directory.peers.get(via)?.name ?? via),
  }));
  return { wireguard, tunnels, ports, refusedPorts, error };
}
