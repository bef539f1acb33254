import { z } from "zod";
import { OrchError } from "../../../lib/errors.ts";
import { nodeId } from "../../../state/ids.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import type { DoctorView, Finding } from "../../../contract/doctor.ts";
import type { NodeView } from "../../../contract/nodes.ts";
import type { Ingress } from "../../features/ingress/ingress.ts";
import { type Surveyed, surveyIngress } from "../../features/ingress/survey.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Overlay } from "../../features/overlay/overlay.ts";
import { machineRoutes, type Route } from "../../features/overlay/range.ts";
import { tagOf } from "../../features/overlay/site.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { within } from "../../../io/waits.ts";
import { type Checkup, checkupSchema, type Path } from "./checkup.ts";
import { doctorView, problem, type Subject } from "./finding.ts";
import { judgeIngress } from "./ingress.ts";
import { CHECK_MS, checkMachine } from "./machine.ts";
import { tryTcp } from "./paths.ts";
import { ingressPorts, publishedPorts } from "./ports.ts";
import { judgeCluster } from "./verdict.ts";
import { type AskForCheckup, visitAll } from "./visits.ts";

/** An election takes less time than this. */
const MANAGER_MS = 3_000;
const STATUS_MS = 1_000;
const INGRESS_MS = 10_000;

export const CHECKUP = {
  schema: z.object({ kind: z.literal("checkup"), peers: z.array(z.string()).max(16) }),
  answer: checkupSchema,
} as const;

type LocalIngress = Surveyed & Pick<Ingress, "proxySettings">;
type Local = Pick<LocalNode, "node" | "request">;

/** The part of `orch doctor` that runs inside a node. */
export class NodeDoctor {
  readonly #settings: NodeSettings;
  readonly #local: Local;
  readonly #overlay: Overlay;
  readonly #ingress: LocalIngress;
  readonly #ask: AskForCheckup;

  constructor(
    peers: Peers,
    local: Local,
    overlay: Overlay,
    settings: NodeSettings,
    ingress: LocalIngress,
  ) {
    this.#settings = settings;
    this.#local = local;
    this.#overlay = overlay;
    this.#ingress = ingress;
    const ask = peers.question(CHECKUP, (asked) => this.#answer(asked.peers));
    this.#ask = (node, others, signal) => ask.one(node, { kind: "checkup", peers: others }, signal);
  }

  /** What `orch doctor` reports. */
  check(isQuick: boolean, leftMs: number): Promise<DoctorView> {
    if (isQuick) return this.#checkMachine("quick");
    // A worker may not have other nodes checked.
    return this.#local.node.isWorker ? this.#checkMachine("full") : this.#checkCluster(leftMs);
  }

  async #checkMachine(depth: keyof typeof CHECK_MS): Promise<DoctorView> {
    const { name, manager } = this.#local.node.local();
    // A node that has just made a cluster is alone, but others are about to join.
    const { findings } = await checkMachine({ ...(await this.#subject()), isAlone: false }, depth);
    const alone = depth === "full" && manager === null ? [noManager()] : [];
    return doctorView(
      "machine",
      [name],
      [...alone, ...findings].map((finding) => ({ node: name, ...finding })),
    );
  }

  async #checkCluster(leftMs: number): Promise<DoctorView> {
    const endMs = performance.now() + leftMs;
    const { name } = this.#local.node.local();
    const read = (stale: boolean): ReturnType<LocalNode["request"]> =>
      this.#local.request(
        { kind: "read", query: { kind: "nodes" }, stale },
        Math.min(MANAGER_MS, Math.ceil(leftMs / 4)),
      );
    const fresh = await read(false);
    const response = fresh.kind === "ok" ? fresh : await read(true);
    if (response.kind === "refused") throw new OrchError(response.fault);
    const nodes: readonly NodeView[] = z.array(nodeSchema).parse(response.body);
    const members = nodes.filter(({ status }) => status !== "left");
    const restMs = Math.max(1, Math.floor(endMs - performance.now()));
    const [visits, survey] = await Promise.all([
      visitAll(members, this.#ask, restMs),
      fresh.kind === "ok" ? surveyIngress(this.#ingress, Math.min(INGRESS_MS, restMs)) : null,
    ]);
    const ofIngress = survey === null ? [] : judgeIngress(survey);
    const alone = fresh.kind === "ok" ? [] : [{ node: name, ...noManager() }];
    const checked = visits.flatMap(({ node, outcome }) =>
      outcome.kind === "answered" ? node.name : [],
    );
    return doctorView("cluster", checked, [...alone, ...judgeCluster(visits), ...ofIngress]);
  }

  /** Checks this machine, and the paths to the nodes with these ids. */
  async #answer(peers: readonly string[]): Promise<Checkup> {
    const startedMs = Date.now();
    const routes = machineRoutes();
    const tried = peers.map((peer) =>
      within(
        routes.then((all) => this.#tryPath(peer, all)),
        CHECK_MS.full,
      ),
    );
    const [report, ...paths] = await Promise.all([
      this.#subject().then((subject) => checkMachine(subject, "full")),
      ...tried,
    ]);
    const { facts } = this.#overlay;
    const tunnelPort = facts.kind === "on" ? facts.port : null;
    return {
      ...report,
      tunnelPort,
      paths: paths.flatMap((path) => path ?? []),
      startedMs,
      endedMs: Date.now(),
    };
  }

  async #subject(): Promise<Subject> {
    const { node } = this.#local;
    const overlay = this.#overlay;
    const { range } = overlay.directory;
    const unknown = {
      facts: overlay.facts,
      isUserspace: false,
      peers: [],
      ports: [],
      refusedPorts: [],
      error: null,
    };
    return {
      settings: this.#settings,
      node: "runs",
      site: range === null ? null : { range, tag: tagOf(nodeId(node.local().id)) },
      overlay: (await within(overlay.status(), STATUS_MS)) ?? unknown,
      isAlone: node.memberList.members.length <= 1,
      served: [
        ...ingressPorts(this.#ingress.proxySettings),
        ...node.worker.unfinished.flatMap(publishedPorts),
      ],
    };
  }

  /** Null if the peer is no member. A question cannot make this node dial anything else. */
  async #tryPath(peer: string, routes: readonly Route[]): Promise<Path | null> {
    const member = this.#local.node.memberList.find(nodeId(peer));
    if (member === undefined) return null;
    const [tcp, tunnel] = await Promise.all([tryTcp(member, routes), this.#tryTunnel(peer)]);
    return { node: peer, ...tcp, tunnel };
  }

  async #tryTunnel(peer: string): Promise<Path["tunnel"]> {
    const { node } = this.#local;
    const overlay = this.#overlay;
    const id = nodeId(peer);
    const { facts, directory } = overlay;
    const row = directory.peers.get(id);
    if (facts.kind === "off" || row === undefined || row.isDown) return null;
    // The session with a node that has just started may take a moment.
    if (!(await overlay.probe(id)) && !(await overlay.probe(id))) return "silent";
    const isCut =
      facts.unreachable.includes(id) || row.unreachable.includes(nodeId(node.local().id));
    return isCut ? "relayed" : "direct";
  }
}

function noManager(): Finding {
  const hint =
    "Most of the voters must run and reach each other. `orch cluster status` names them.";
  return problem("node", "No manager answers", null, hint);
}
