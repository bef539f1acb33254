import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { present } from "../../lib/assert.ts";
import type { LocalView } from "../../contract/local.ts";
import { COMPILE_CACHE } from "../fixtures/compile-cache.ts";
import { RealNode } from "../fixtures/real-cluster.ts";

const WAIT_MS = 60_000;

/** Repeats a check until it holds. A check that throws does not hold. */
export async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + WAIT_MS;
  while (!(await holds().catch(() => false))) {
    if (performance.now() > endMs) throw new Error(`Waited in vain until ${what}`);
    await delay(100);
  }
}

/**
 * Runs the nodes of a released build. Each is a `RealNode`, so today's build can take over its
 * folder and its addresses.
 */
export class ReleasedCluster {
  readonly folder: string = mkdtempSync(join(tmpdir(), "orch-r-"));
  readonly nodes: RealNode[] = [];
  readonly #program: string;
  readonly #environment: Readonly<Record<string, string>>;
  readonly #children = new Map<RealNode, ChildProcess>();

  constructor(build: string, environment: Readonly<Record<string, string>> = {}) {
    this.#program = join(build, "bin/orch");
    this.#environment = {
      PATH: process.env["PATH"] ?? "",
      HOME: this.folder,
      NODE_COMPILE_CACHE: COMPILE_CACHE,
      ORCH_NO_DISCOVERY: "true",
      ORCH_NO_OVERLAY: "true",
      ORCH_MIN_FREE_DISK: "0",
      ORCH_DOCKER_LINK: "none",
      ...environment,
    };
  }

  /** The n-th node. The first one is `node(1)`. */
  node(n: number): RealNode {
    return present(this.nodes[n - 1], `there are ${n} nodes`);
  }

  /** Starts one more node. Only the released build gets `flags`, so its folder must keep them. */
  async add(...flags: readonly string[]): Promise<RealNode> {
    const [founder] = this.nodes;
    const name = `n${this.nodes.length + 1}`;
    const plan = { name, folder: this.folder, flags: [], environment: this.#environment };
    const node = new RealNode(plan);
    this.nodes.push(node);
    const token = await founder?.get<{ token: string }>("/v1/nodes/token");
    const how = founder && token ? ["join", founder.listen, "--token", token.token] : ["init"];
    const log = openSync(node.logPath, "a");
    const words = ["node", ...how, ...node.flags, ...flags];
    const options = { env: this.#environment, detached: true };
    this.#children.set(
      node,
      spawn(this.#program, words, { ...options, stdio: ["ignore", log, log] }),
    );
    closeSync(log);
    await until(`${name} is ready`, async () => (await node.request("/readyz")).status === 200);
    return node;
  }

  async voting(count: number): Promise<void> {
    await until(`${count} nodes vote`, async () => {
      const holders = this.nodes.slice(0, count);
      const views = await Promise.all(holders.map((node) => node.get<LocalView>("/debug/raft")));
      return views.every(({ voters }) => voters.length === count);
    });
  }

  /** Runs a command of the released build against the first node. Throws if it fails. */
  async orch(words: readonly string[], input = ""): Promise<string> {
    const env = { ...this.#environment, ORCH_HOST: `unix://${this.node(1).socketPath}` };
    const running = promisify(execFile)(this.#program, words, { env, cwd: this.folder });
    running.child.stdin?.on("error", () => undefined).end(input);
    return (await running).stdout;
  }

  /** Ends the processes of the released build, all at the same moment. */
  async end(signal: "SIGTERM" | "SIGKILL", nodes: readonly RealNode[] = this.nodes): Promise<void> {
    const running = nodes
      .flatMap((node) => this.#children.get(node) ?? [])
      .filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    for (const child of running) child.kill(signal);
    await Promise.all(running.map((child) => once(child, "exit")));
  }

  /** Ends the nodes of both builds, but not their tasks, and removes their folders. */
  async remove(): Promise<void> {
    await this.end("SIGKILL");
    await Promise.all(this.nodes.map((node) => node.end("SIGKILL")));
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
