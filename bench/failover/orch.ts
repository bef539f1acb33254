import { randomUUID } from "node:crypto";
import { type NodeProcess, until } from "../../test/fixtures/node-process.ts";
import { ProcessCluster } from "../../test/fixtures/process-cluster.ts";
import { install } from "../installation.ts";
import type { FailoverContender, FailoverMember } from "./probe.ts";

const NODES = 3;
const WHOLE_MS = 60_000;
const END_MS = 10_000;
export const WRITE_MS = 10_000;

/** Three installed orch nodes. Requests go through the public HTTP API. */
export class OrchFailover implements FailoverContender {
  readonly name = "orch";
  readonly cluster: ProcessCluster;
  readonly #members: ReadonlyMap<FailoverMember, NodeProcess>;

  static async start(parent: string | null): Promise<OrchFailover> {
    const options = { nodes: NODES, flags: [], parent, places: null, docker: null };
    return new OrchFailover(await ProcessCluster.start({ ...options, launcher: await install() }));
  }

  private constructor(cluster: ProcessCluster) {
    this.cluster = cluster;
    this.#members = new Map(cluster.nodes.map((node) => [memberOf(node), node]));
  }

  async whole(): Promise<{ leader: FailoverMember; others: FailoverMember[] }> {
    // Wait until the node that failed votes again and has applied all entries that are committed
    // now.
    const raftViews = await Promise.all(this.cluster.nodes.map((node) => node.raft()));
    const commitIndex = Math.max(...raftViews.map((view) => view?.commitIndex ?? 0));
    const views = await this.cluster.views(
      "three caught-up voters and a leader",
      (all) =>
        all.every(
          (view) => view.ready && view.voters.length === NODES && view.appliedIndex >= commitIndex,
        ) &&
        new Set(all.map(({ leader }) => leader)).size === 1 &&
        all.filter(({ role }) => role === "leader").length === 1,
      WHOLE_MS,
    );
    const id = views.find(({ role }) => role === "leader")?.id;
    const all = [...this.#members];
    const leader = all.find(([, node]) => node.id === id)?.[0];
    if (leader === undefined) throw new Error("the leader is one of the three");
    return { leader, others: all.map(([member]) => member).filter((each) => each !== leader) };
  }

  async kill(member: FailoverMember): Promise<void> {
    this.node(member).signal("SIGKILL");
    await until(
      () => `${member.name} does not end`,
      () => (this.node(member).state === "down" ? true : null),
      END_MS,
      1,
    );
  }

  restart(member: FailoverMember): void {
    this.node(member).start("start");
  }

  pause(member: FailoverMember): void {
    this.node(member).signal("SIGSTOP");
  }

  resume(member: FailoverMember): void {
    this.node(member).signal("SIGCONT");
  }

  end(): void {
    this.cluster.destroy();
  }

  node(member: FailoverMember): NodeProcess {
    const node = this.#members.get(member);
    if (node === undefined) throw new Error(`${member.name} is one of the three`);
    return node;
  }
}

function memberOf(node: NodeProcess): FailoverMember {
  return {
    name: node.name,
    write: async () => (await writeTo(node)) === null,
    state: async () => {
      const view = await node.raft();
      if (view === null) return "no answer";
      const { role, term, vote, leader, manager } = view;
      return `${role} term ${term} vote ${vote} leader ${leader} manager ${manager === null ? "none" : "known"}`;
    },
  };
}

/**
 * Makes a write through this node. Returns null if it was acknowledged, and otherwise the reason
 * for its failure.
 */
export async function writeTo(node: NodeProcess): Promise<string | null> {
  try {
    const { status, text } = await node.ask({
      method: "PUT",
      path: `/v1/configs/k${Math.floor(Math.random() * 100)}`,
      headers: {
        "content-type": "application/octet-stream",
        "orch-timeout": String(WRITE_MS),
        "idempotency-key": randomUUID(),
      },
      body: "x".repeat(256),
      timeoutMs: WRITE_MS + 2_000,
    });
    return status === 200 ? null : `${status} ${text}`;
  } catch (error) {
    return error instanceof Error ? error.message : "no answer";
  }
}
