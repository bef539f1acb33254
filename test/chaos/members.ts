import { setTimeout as delay } from "node:timers/promises";
import type { LocalView } from "../../contract/local.ts";
import type { ProcessResponse, NodeProcess } from "../fixtures/node-process.ts";
import { killTasks, taskProcesses } from "../fixtures/orch-process.ts";
import { hasDiary } from "./diary.ts";
import type { Ground } from "./ground.ts";
import type { MemberFault } from "./plan.ts";

/** If there are no more nodes than this, the next change is always a join. */
const LEAST = 4;
/** If there are this many nodes, no more nodes join. */
const MOST = 8;
/** How long a change may still take after all other faults have ended. */
const CHANGE_MS = 180_000;
const ASK_MS = 4_000;
const AGAIN_MS = 250;

/**
 * Makes nodes join, leave, or fail forever and be removed. Only one node does so at a time. A node
 * with a Docker engine joins again as a new node on the same machine, because the engine has data.
 */
export class Members {
  readonly #ground: Ground;
  #isBusy = false;
  #asked = 0;

  constructor(ground: Ground) {
    this.#ground = ground;
  }

  /** Makes one change. Does nothing if the previous one has not ended. */
  async change({ change, target }: MemberFault): Promise<void> {
    if (this.#isBusy) return;
    this.#isBusy = true;
    try {
      const { cluster, crates } = this.#ground;
      const { length } = cluster.nodes;
      const how = change === "lose" ? "lose" : "leave";
      if (crates !== null) {
        const gone = length < LEAST ? null : await this.#part(how, target);
        if (gone !== null) await this.#join(gone.plan.docker);
      } else if (length <= LEAST || (change === "join" && length < MOST)) await this.#join(null);
      else await this.#part(how, target);
    } finally {
      this.#isBusy = false;
    }
  }

  async #join(docker: string | null): Promise<void> {
    const { cluster, namespaces } = this.#ground;
    const node = cluster.add(namespaces?.add() ?? null, docker);
    await this.#ground.holding([node], () =>
      this.#ground.lasting("join", `${node.name} at ${node.listen}`, async () => {
        // The joining node may ask a member that is then killed, or that has no manager. In this
        // case the joining node ends and is started again.
        node.mayEnd(true);
        await this.#within(
          () => `${node.name} cannot join:\n${endOf(node)}`,
          async () => {
            if (node.state === "down") await this.#knock(node);
            const view = await node.raft();
            return view?.ready === true ? true : null;
          },
        );
        node.mayEnd(false);
        this.#ground.say(`${node.name} has joined`);
      }),
    );
  }

  /** Starts the node with a join token, which it gets from any running node. */
  async #knock(node: NodeProcess): Promise<void> {
    // In an earlier attempt the node was admitted, but its process ended before it was ready.
    if (endOf(node).includes("already holds node")) {
      node.start("start");
      return;
    }
    const contact = this.#others(node);
    if (contact === null) return;
    try {
      const { token } = await contact.get<{ token: string }>("/v1/nodes/token", ASK_MS);
      node.start("join", contact.listen, "--token", token);
    } catch {
      // The next attempt asks another node.
    }
  }

  /** Returns the node that is gone; null if none was free. */
  async #part(how: "leave" | "lose", target: MemberFault["target"]): Promise<NodeProcess | null> {
    const taken = await this.#ground.take(target);
    const view = (await taken?.node.raft()) ?? null;
    // Another fault may be using the node by now, and would start it again.
    if (taken === null || view === null || this.#ground.isHeld(taken.node)) return null;
    const { node, who } = taken;
    // The diary job is tied to the machine with its data, so it could never run again without that
    // machine.
    const engine = this.#ground.crates?.engines.find(({ host }) => host === node.plan.docker);
    if (engine !== undefined && hasDiary(engine)) return null;
    if (how === "leave") {
      await this.#ground.lasting("leave", who, () => this.#leave(node));
    } else {
      await this.#ground.holding([node], () =>
        this.#ground.lasting("killed for good", who, () => this.#lose(node)),
      );
    }
    await this.#within(`${who} is still in Raft's membership`, () => this.#isForgotten(view));
    this.#ground.say(`${who} is no longer a member`);
    this.#ground.cluster.retire(node);
    if (node.plan.namespace !== null) this.#ground.namespaces?.remove(node.plan.namespace);
    return node;
  }

  /** Makes a node leave. Meanwhile, other faults continue and may also affect this node. */
  async #leave(node: NodeProcess): Promise<void> {
    node.mayEnd(true);
    const path = `/v1/nodes/${node.id}`;
    await this.#done(node, "POST", `${path}/leave`);
    await this.#within(`${node.name} does not finish leaving`, async () => {
      const answer = await this.#ask(node, "GET", path, {});
      return answer?.status === 404 ? true : null;
    });
    await this.#within(`${node.name} has left, but its process has not ended`, () =>
      node.state === "down" && !this.#ground.isHeld(node) ? true : null,
    );
    // The node's engine did not answer, so the node asked the operator to remove its containers.
    if (endOf(node).includes("may still run")) await this.#clear(node);
    const left = taskProcesses(new Set([node.id])).map(({ task, pid }) => `${task} (pid ${pid})`);
    if (left.length > 0) {
      const what = `${node.name} has left, but still runs ${left.join(", ")}:\n${endOf(node)}`;
      this.#ground.problems.push(what);
    }
  }

  /** Simulates a machine that fails forever. Its tasks end as well. */
  async #lose(node: NodeProcess): Promise<void> {
    node.signal("SIGKILL");
    await this.#ground.gone(node);
    killTasks(new Set([node.id]));
    await this.#clear(node);
    await this.#done(node, "DELETE", `/v1/nodes/${node.id}`);
  }

  /** Removes all containers of a node, as soon as its engine answers. */
  async #clear({ name, id, plan }: NodeProcess): Promise<void> {
    await this.#within(`the containers of ${name} cannot be removed`, async () => {
      try {
        await this.#ground.crates?.clear(id, plan.docker);
        return true;
      } catch {
        return null;
      }
    });
  }

  /**
   * Retries a request with the same key until it succeeds. After a refusal, for example because the
   * node is not down yet, the retry uses a new key.
   */
  async #done(node: NodeProcess, method: "POST" | "DELETE", path: string): Promise<void> {
    let key = this.#key();
    let last = "no answer";
    await this.#within(
      () => `${method} ${path} (${node.name}): ${last}`,
      async () => {
        const answer = await this.#ask(node, method, path, { "idempotency-key": key });
        if (answer === null) return null;
        last = `${answer.status} ${answer.text}`;
        if (answer.status === 409) key = this.#key();
        return answer.status === 200 || answer.status === 404 ? true : null;
      },
    );
  }

  /**
   * Whether Raft's membership no longer contains the node. Only then may another node fail forever.
   */
  async #isForgotten({ raftId, id }: LocalView): Promise<true | null> {
    const manager = await this.#ground.cluster.manager();
    const view = (await manager?.raft()) ?? null;
    if (view === null || view.id === id || view.role !== "leader") return null;
    return [...view.voters, ...view.learners].includes(raftId) ? null : true;
  }

  /** Returns null if there was no answer. */
  async #ask(
    about: NodeProcess,
    method: "GET" | "POST" | "DELETE",
    path: string,
    key: Readonly<Record<string, string>>,
  ): Promise<ProcessResponse | null> {
    try {
      const headers = { "orch-timeout": String(ASK_MS), ...key };
      const timeoutMs = ASK_MS + 1_000;
      return (await this.#others(about)?.ask({ method, path, headers, timeoutMs })) ?? null;
    } catch {
      return null;
    }
  }

  #others(node: NodeProcess): NodeProcess | null {
    const { cluster, prng } = this.#ground;
    const up = cluster.nodes.filter((each) => each !== node && each.state === "up");
    return up.length === 0 ? null : prng.pick(up);
  }

  #key(): string {
    this.#asked += 1;
    return `member-${this.#asked}`;
  }

  async #within(
    what: string | (() => string),
    look: () => Promise<true | null> | true | null,
  ): Promise<void> {
    for (let endMs = Number.POSITIVE_INFINITY; (await look()) === null;) {
      const nowMs = performance.now();
      if (this.#ground.isEnding) endMs = Math.min(endMs, nowMs + CHANGE_MS);
      if (nowMs > endMs) {
        const said = typeof what === "string" ? what : what();
        throw new Error(`${said}\n(not within ${CHANGE_MS} ms after all other faults had ended)`);
      }
      await delay(AGAIN_MS);
    }
  }
}

/** The last lines of the node's log; empty before its first start. */
function endOf(node: NodeProcess): string {
  try {
    return node.logEnd();
  } catch {
    return "";
  }
}
