import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { present } from "../../lib/assert.ts";
import type { LocalView } from "../../contract/local.ts";
import { COMPILE_CACHE } from "../fixtures/compile-cache.ts";
import { installedOrch } from "../fixtures/installed.ts";
import { killTasks } from "../fixtures/orch-process.ts";
import { RealNode } from "../fixtures/real-cluster.ts";
import { CHECKOUT } from "../needs/checkout.ts";

const WAIT_MS = 60_000;

function programOf(build: string): string {
  return build === CHECKOUT ? installedOrch() : join(build, "bin/orch");
}

/** Repeats a check until it holds. A check that throws does not hold. */
export async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + WAIT_MS;
  while (!(await holds().catch(() => false))) {
    if (performance.now() > endMs) throw new Error(`Waited in vain until ${what}`);
    await delay(100);
  }
}

/**
 * Runs the nodes of a released build, or of `CHECKOUT`. Each is a `RealNode`, so today's build can
 * take over its folder and its addresses.
 */
export class ReleasedCluster {
  readonly folder: string = mkdtempSync(join(tmpdir(), "orch-r-"));
  readonly nodes: RealNode[] = [];
  readonly #program: string;
  readonly #environment: Readonly<Record<string, string>>;
  readonly #children = new Map<RealNode, ChildProcess>();
  readonly #ids = new Set<string>();

  constructor(build: string, environment: Readonly<Record<string, string>> = {}) {
    this.#program = programOf(build);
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

  /**
   * Starts one more node. Only the released build gets `flags`, so its folder must keep them. The
   * flag `--worker` chooses the token for workers.
   */
  async add(...flags: readonly string[]): Promise<RealNode> {
    const [founder] = this.nodes;
    const name = `n${this.nodes.length + 1}`;
    const plan = { name, folder: this.folder, flags: [], environment: this.#environment };
    const node = new RealNode(plan);
    this.nodes.push(node);
    const path = `/v1/nodes/token${flags.includes("--worker") ? "/worker" : ""}`;
    const token = await founder?.get<{ token: string }>(path);
    const how = founder && token ? ["join", founder.listen, "--token", token.token] : ["init"];
    await this.start(node, [...how, ...flags.filter((flag) => flag !== "--worker")]);
    this.#ids.add((await node.get<LocalView>("/debug/raft")).id);
    return node;
  }

  /** Runs `orch node WORDS` of a released build for this node, and waits until it is ready. */
  async start(node: RealNode, words: readonly string[] = ["start"], build?: string): Promise<void> {
    const program = build === undefined ? this.#program : programOf(build);
    const log = openSync(node.logPath, "a");
    const options = { env: this.#environment, detached: true };
    // The node must not outlive a test that is interrupted.
    const tied = ["--pdeathsig", "KILL", program, "node", ...words, ...node.flags];
    this.#children.set(node, spawn("setpriv", tied, { ...options, stdio: ["ignore", log, log] }));
    closeSync(log);
    const isReady = async (): Promise<boolean> => (await node.request("/readyz")).status === 200;
    await until(`${node.name} is ready`, isReady);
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

  /** Runs a command of any build against the first node. An endless one ends when it prints. */
  async run(
    build: string,
    words: readonly string[],
    isEndless = false,
  ): Promise<{ code: number | null; stdout: string; stderr: string }> {
    const env = { ...this.#environment, ORCH_HOST: `unix://${this.node(1).socketPath}` };
    const limit = { timeout: WAIT_MS, killSignal: "SIGKILL" } as const;
    const child = spawn(programOf(build), words, { env, cwd: this.folder, ...limit });
    child.stdin.on("error", () => undefined).end("password");
    let stdout = "";
    child.stdout.on("data", (piece: Buffer) => (stdout += piece.toString()));
    if (isEndless) child.stdout.once("data", () => child.kill("SIGINT"));
    const [stderr] = await Promise.all([text(child.stderr), once(child, "close")]);
    return { code: child.exitCode, stdout, stderr };
  }

  /** Ends the processes of the released build, all at the same moment. */
  async end(signal: "SIGTERM" | "SIGKILL", nodes: readonly RealNode[] = this.nodes): Promise<void> {
    const running = nodes
      .flatMap((node) => this.#children.get(node) ?? [])
      .filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    for (const child of running) child.kill(signal);
    await Promise.all(running.map((child) => once(child, "exit")));
  }

  /** Ends the nodes of both builds and their process tasks, and removes their folders. */
  async remove(): Promise<void> {
    await this.end("SIGKILL");
    await Promise.all(this.nodes.map((node) => node.end("SIGKILL")));
    killTasks(this.#ids);
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** Starts `size` nodes whose tasks are processes. The caller removes the cluster. */
export async function processCluster(build: string, size: number): Promise<ReleasedCluster> {
  const cluster = new ReleasedCluster(build, { ORCH_DRIVER: "process" });
  try {
    while (cluster.nodes.length < size) await cluster.add();
    return cluster;
  } catch (error) {
    await cluster.remove();
    throw error;
  }
}

export async function withProcessCluster<T>(
  build: string,
  size: number,
  use: (cluster: ReleasedCluster) => Promise<T>,
): Promise<T> {
  const cluster = await processCluster(build, size);
  try {
    return await use(cluster);
  } finally {
    await cluster.remove();
  }
}
