import {
  isBusy,
  isPreparing,
  type NodeUpgradeView,
  type UpgradeOrder,
  type UpgradePhase,
} from "../../contract/upgrade.ts";
import { ERRORS, fault, OrchError } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import type { Progress } from "../output/progress.ts";
import type { Member, Step } from "./plan.ts";
import { poll } from "../client/poll.ts";

const ASK_MS = 3_000;
/** Beyond the time for starting: for the package manager, for going back, or for a reboot. */
const SILENCE_MS = 300_000;
/** A node gives up by itself earlier than this. */
const PHASE_MS = 2_400_000;

const TEXTS: Readonly<Partial<Record<UpgradePhase, string>>> = {
  fetching: "fetching the package",
  checking: "checking the package",
  prepared: "waiting for its turn",
  installing: "installing",
  starting: "checking its health",
  "going-back": "going back",
  finishing: "cleaning up",
};

/** Gives orders to nodes, and shows their progress. Every method throws OrchError. */
export class NodeSteps {
  readonly #client: Client;
  readonly #progress: Progress;
  readonly #goal: Pick<UpgradeOrder, "version" | "startMs">;

  constructor(client: Client, progress: Progress, goal: Pick<UpgradeOrder, "version" | "startMs">) {
    this.#client = client;
    this.#progress = progress;
    this.#goal = goal;
  }

  survey(node: Member): Promise<NodeUpgradeView> {
    return this.#client.get("/v1/nodes/{id}/upgrade", { id: node.id });
  }

  /** Returns when the node has fetched and checked the package. */
  async prepare({ node, file }: Step, artifact: string): Promise<void> {
    const first = await this.#order(node, "prepare", artifact);
    const view = await this.#follow(node, first, isPreparing, file.sizeBytes);
    if (view.phase === "refused" && view.fault !== null) throw new OrchError(view.fault);
  }

  /** Returns when the node is healthy with the new version. */
  async install(step: Step, artifact: string): Promise<void> {
    // The node may have dropped the package, after a restart or a long wait.
    await this.prepare(step, artifact);
    await this.awaitEnd(step.node, await this.#order(step.node, "install", artifact));
  }

  /** Like `install`, for a node that has its order already. */
  async awaitEnd(node: Member, first: NodeUpgradeView | null): Promise<void> {
    const view = await this.#follow(node, first, isBusy, 0);
    const { version } = this.#goal;
    const { phase, running, fault: reason } = view;
    if (running === version && phase !== "failed") return;
    if (reason === null || phase === "refused") {
      const message = `Node ${node.name} still runs ${running}, because its upgrade was called off`;
      throw new OrchError(fault("conflict", message, "Run the command again."));
    }
    const { log } = reason.details;
    const lines = Array.isArray(log) && log.length > 0 ? ["The end of its log:", ...log] : [];
    const end = phase === "went-back" ? `went back to ${running}` : "could not go back";
    const message = [`Node ${node.name} ${end}. ${reason.message}`, lines.join("\n  ")].join("\n");
    const hint = `On ${node.name}, \`journalctl -u orch -u orch-upgrade\` says more. A slow machine may need a longer --start-timeout.`;
    throw new OrchError(fault("rollout-failed", message.trim(), hint, { node: node.name, phase }));
  }

  #order(node: Member, step: UpgradeOrder["step"], artifact: string): Promise<NodeUpgradeView> {
    const order: UpgradeOrder = { step, artifact, ...this.#goal };
    return this.#client.ask("/v1/nodes/{id}/upgrade", { id: node.id, body: order });
  }

  /** Any node may be away meanwhile, also the one that the client talks to. */
  async #follow(
    node: Member,
    first: NodeUpgradeView | null,
    goesOn: (phase: UpgradePhase) => boolean,
    totalBytes: number,
  ): Promise<NodeUpgradeView> {
    const key = node.name;
    const silenceMs = this.#goal.startMs + SILENCE_MS;
    const isOver = ({ phase, doneBytes }: NodeUpgradeView): boolean => {
      const [text, bytes] = [TEXTS[phase], phase === "fetching" && { doneBytes, totalBytes }];
      if (text !== undefined) this.#progress.set({ key, text, ...bytes });
      return !goesOn(phase);
    };
    if (first !== null && isOver(first)) return first;
    const hint = `Its machine goes back by itself if the new version is not healthy. There, \`journalctl -u orch -u orch-upgrade\` says more.`;
    const read = (): Promise<NodeUpgradeView> =>
      this.#client.get("/v1/nodes/{id}/upgrade", { id: node.id }, ASK_MS);
    const view = await poll(read, isOver, {
      limitMs: silenceMs + PHASE_MS,
      silenceMs,
      // A new version that is broken may answer with anything, until its machine goes back.
      isSilence: ({ code }) => ERRORS[code].retryable || code === "bug",
      onSilence: () => this.#progress.set({ key, text: "waiting for it to answer" }),
      silenceFault: () => fault("unreachable", `Node ${key} does not answer`, hint, { node: key }),
    });
    if (!goesOn(view.phase)) return view;
    throw new OrchError(fault("unreachable", `Node ${key} makes no progress`, hint, { node: key }));
  }
}
