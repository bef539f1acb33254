import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { open, readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { assert } from "../../lib/assert.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { launcherFile } from "../../runtime/installation.ts";
import { newPool } from "../client/undici.ts";
import { pollUntil } from "../../io/waits.ts";

export interface DevNodePlan {
  readonly name: string;
  /** The folder of the cluster. It contains the data folder and the log of this node. */
  readonly folder: string;
  /** The address for other nodes, as `host:port`. */
  readonly listen: string;
  /** The address of the HTTP API, as `host:port`. */
  readonly api: string;
  readonly publishAddress: string;
  /** The range for the published ports of tasks, as `first-last`. */
  readonly portRange: string;
  /**
   * The only driver that the node may use. If null, it uses all drivers that work on this machine.
   */
  readonly driver: "docker" | "process" | null;
}

/** A start from source can take over 30 s on a busy machine. A node's exit ends the wait. */
const READY_MS = 120_000;
const LOOK_EVERY_MS = 50;
/** How long a node may take to end. It ends its tasks first, and each task may take 10 s. */
const END_MS = 15_000;
const HURRIED_END_MS = 3_000;
const KILLED_MS = 5_000;
const LOG_LINES = 20;

/** The example runs `node`. On a machine without Node.js, it finds orch's own at the end. */
const PATH = `${process.env["PATH"] ?? "/usr/bin:/bin"}:${dirname(process.execPath)}`;

/** A node of a cluster on this machine, as a child process. */
export class DevNode {
  readonly name: string;
  readonly dataDir: string;
  readonly socketPath: string;
  readonly logPath: string;
  /** The address for `orch node join`, as `host:port`. */
  readonly listen: string;
  readonly #plan: DevNodePlan;
  #child: ChildProcess | null = null;
  /** How the last process ended; null before the first start and while the node runs. */
  #end: string | null = null;
  #expected = false;
  #onDeath: (how: string) => void = () => undefined;

  constructor(plan: DevNodePlan) {
    this.#plan = plan;
    this.name = plan.name;
    this.dataDir = join(plan.folder, plan.name);
    this.socketPath = join(this.dataDir, "orch.sock");
    this.logPath = join(plan.folder, `${plan.name}.log`);
    this.listen = plan.listen;
  }

  /** The process id of the node; null if the node does not run. */
  get pid(): number | null {
    return this.isRunning ? (this.#child?.pid ?? null) : null;
  }

  get isRunning(): boolean {
    return this.#child !== null && this.#end === null;
  }

  /**
   * Whether the node removed its data folder before it ended. This is also true if the node never
   * ran.
   */
  get endedGracefully(): boolean {
    return !this.isRunning && !existsSync(this.dataDir);
  }

  /** Calls `listener` when the process ends, unless this object ended it. */
  onDeath(listener: (how: string) => void): void {
    this.#onDeath = listener;
  }

  /**
   * Starts `bin/orch node <words>` with the flags of this node. The output goes to the node's log.
   * `secrets` are passed as environment variables, because every user of the machine can read the
   * arguments of a process.
   */
  async spawn(
    words: readonly string[],
    secrets: Readonly<Record<string, string>> = {},
  ): Promise<void> {
    assert(!this.isRunning, "a running node is not started again");
    const log = await open(this.logPath, "a", 0o600);
    try {
      // The node gets its own process group, so that Ctrl-C reaches only `orch dev`, which then
      // ends its nodes in order. If this process dies, the pipe to the node's stdin closes, and the
      // node ends.
      const child = spawn(launcherFile(), ["node", ...words, ...this.#flags()], {
        stdio: ["pipe", log.fd, log.fd],
        env: { ...process.env, PATH, ORCH_HOST: "", ORCH_CONTEXT: "", ...secrets },
        detached: true,
      });
      this.#child = child;
      this.#end = null;
      this.#expected = false;
      child.stdin?.on("error", () => undefined);
      child.once("error", (error) => {
        this.#end ??= error.message;
      });
      child.once("exit", (code, signal) => {
        this.#end = signal === null ? `exit ${code ?? 0}` : `killed by ${signal}`;
        if (!this.#expected) this.#onDeath(this.#end);
      });
    } finally {
      await log.close();
    }
  }

  /**
   * Waits until the node is ready. Throws OrchError with the end of its log if it fails to start.
   */
  async ready(signal: AbortSignal): Promise<void> {
    if (await this.#answers("/readyz", READY_MS, signal)) return;
    signal.throwIfAborted();
    const why = this.#end === null ? `it was not ready after ${READY_MS / 1_000} s` : this.#end;
    throw new OrchError(
      fault(
        "unreachable",
        `Node ${this.name} did not start: ${why}. The end of its log:\n${await this.logEnd()}`,
        "",
      ),
    );
  }

  /**
   * Sends a signal. If the node then ends, `onDeath` is not called. Returns false if the node does
   * not run.
   */
  kill(signal: NodeJS.Signals): boolean {
    if (!this.isRunning) return false;
    this.#expected = true;
    return this.#child?.kill(signal) ?? false;
  }

  /** Resolves when the process has ended. */
  async exited(): Promise<void> {
    if (this.isRunning && this.#child !== null) await once(this.#child, "exit");
  }

  /** Waits until the process has ended, starts the node again, and waits until it is ready. */
  async restart(): Promise<void> {
    await this.exited();
    await this.spawn(["start"]);
    await this.ready(new AbortController().signal);
  }

  /**
   * If the node died, starts it again, so that `end` can end its tasks. Waits for its answer for at
   * most `waitMs`.
   */
  async revive(
    hurry: AbortSignal | null,
    waitMs: number,
  ): Promise<"not-needed" | "revived" | "failed"> {
    if (this.isRunning || !existsSync(this.dataDir)) return "not-needed";
    if (hurry?.aborted === true) return "failed";
    try {
      await this.spawn(["start"]);
      this.#expected = true;
      return (await this.#answers("/healthz", waitMs, hurry)) ? "revived" : "failed";
    } catch {
      return "failed";
    }
  }

  /** Ends the node and waits until the process is gone. Kills the process if it takes too long. */
  async end(hurry: AbortSignal | null): Promise<void> {
    if (!this.kill("SIGTERM")) return;
    if (await this.#goneWithin(END_MS, hurry)) return;
    this.kill("SIGKILL");
    await this.#goneWithin(KILLED_MS, null);
  }

  /** The last lines of the node's log. */
  async logEnd(): Promise<string> {
    const text = await readFile(this.logPath, "utf8").catch(() => "");
    return text.trimEnd().split("\n").slice(-LOG_LINES).join("\n");
  }

  async #goneWithin(boundMs: number, hurry: AbortSignal | null): Promise<boolean> {
    let hurriedMs = Number.POSITIVE_INFINITY;
    const isOver = (): boolean => {
      const nowMs = performance.now();
      if (hurry?.aborted === true) hurriedMs = Math.min(hurriedMs, nowMs + HURRIED_END_MS);
      return !this.isRunning || nowMs > hurriedMs;
    };
    await pollUntil(isOver, boundMs, LOOK_EVERY_MS / 2);
    return !this.isRunning;
  }

  async #answers(path: string, boundMs: number, signal: AbortSignal | null): Promise<boolean> {
    const isHopeless = (): boolean => !this.isRunning || signal?.aborted === true;
    const isOver = async (): Promise<boolean> =>
      isHopeless() || (await statusOf(this.socketPath, path)) === 200;
    return (await pollUntil(isOver, boundMs, LOOK_EVERY_MS)) && !isHopeless();
  }

  #flags(): string[] {
    const { name, listen, api, publishAddress, portRange, driver } = this.#plan;
    const values = {
      name,
      "data-dir": this.dataDir,
      listen,
      api,
      publish: publishAddress,
      "port-range": portRange,
      ...(driver === null ? {} : { driver }),
    };
    return [
      ...Object.entries(values).flatMap(([flag, value]) => [`--${flag}`, value]),
      "--ephemeral",
    ];
  }
}

/**
 * Sends a GET over a unix socket and returns the HTTP status. Returns null if there is no answer
 * within a second.
 */
async function statusOf(socketPath: string, path: string): Promise<number | null> {
  const client = newPool("http://localhost", { connect: { socketPath, timeout: 1_000 } });
  try {
    const response = await client.request({
      method: "GET",
      path,
      signal: AbortSignal.timeout(1_000),
    });
    await response.body.dump();
    return response.statusCode;
  } catch {
    return null;
  } finally {
    await client.destroy();
  }
}
