import { randomUUID } from "node:crypto";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { chmod, chown, mkdir, stat, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { fault, messageOf, OrchError } from "../../../../lib/errors.ts";
import { startDaemon } from "../../../../runtime/daemon/launch.ts";
import { Renewal } from "../../../../runtime/daemon/renewal.ts";
import { engineAddresses } from "../../../../runtime/docker/address.ts";
import type { ContainerSpec } from "../../../../runtime/engine.ts";
import type { Engines } from "../../../../runtime/engines.ts";
import { rest } from "../../../../runtime/pulse.ts";
import type { TaskId } from "../../../../state/ids.ts";
import { withSocketAt } from "../../../../state/services/docker-socket.ts";
import { answers } from "../../socket.ts";
import type { LocalNode } from "../../../local-node.ts";
import { FOLDER, SOCKET, TASKS } from "./paths.ts";

const CHECK_MS = 2_000;
const REQUEST_MS = 10_000;

interface Followed {
  readonly loop: Pick<LocalNode, "node" | "request">;
  readonly engines: Pick<Engines, "measure">;
  readonly log: (line: string) => void;
}

/**
 * Gives containers the Docker API of the cluster. A separate process (main.ts) holds their socket,
 * because a mounted socket is dead forever once its process has ended.
 */
export class SocketRelay {
  readonly #folder: string;
  readonly #socket: string;
  readonly #renewal: Renewal;
  #starting: Promise<void> | null = null;

  constructor(dataDir: string) {
    this.#folder = resolve(dataDir, FOLDER);
    this.#socket = join(this.#folder, SOCKET);
    this.#renewal = new Renewal({
      daemon: "relay",
      folder: this.#folder,
      words: [this.#folder],
    });
  }

  /** Returns the container with the relay's socket among its mounts, if it should have it. */
  mounted(container: ContainerSpec): ContainerSpec {
    if (container.dockerApi === undefined) return container;
    return { ...container, volumes: withSocketAt(container.volumes, this.#socket) };
  }

  /** Call this before a container is created or started. Throws OrchError `engine-unavailable`. */
  async prepare(task: TaskId): Promise<void> {
    try {
      await this.#run();
      await this.#copyAccess();
      await writeFile(this.#markOf(task), "");
    } catch (error) {
      const message = `This node cannot give its Docker API to task ${task}: ${messageOf(error)}`;
      const hint = "Check the machine's load, and whether its disk is full or read-only.";
      throw new OrchError(fault("engine-unavailable", message, hint, { task }), error);
    }
  }

  /** Replaces a dead relay and its tasks, until the returned function is called. */
  follow(parts: Followed): () => void {
    const stop = new AbortController();
    const repeat = async (): Promise<void> => {
      for (;;) {
        await rest(CHECK_MS, stop.signal);
        if (stop.signal.aborted) return;
        await this.#check(parts).catch((error: unknown) =>
          parts.log(`socket relay: ${messageOf(error)}`),
        );
      }
    };
    void repeat();
    return () => stop.abort();
  }

  /** Ends the relay. */
  remove(): void {
    if (existsSync(this.#folder)) rmSync(this.#folder, { recursive: true, force: true });
  }

  async #check({ loop, engines, log }: Followed): Promise<void> {
    const users = loop.node.worker.assignments.filter(({ container }) => container.dockerApi);
    if (users.length === 0) return loop.node.worker.hasFullSet ? this.remove() : undefined;
    this.#keepMarks(new Set(users.map(({ task }) => task)));
    const wanted = users.flatMap(({ task, desired }) => (desired === "running" ? task : []));
    if (wanted.length === 0) return;
    await this.#run();
    this.#renewal.tend(log);
    const isUnmarked = (task: TaskId): boolean => !existsSync(this.#markOf(task));
    // A task that starts once goes on without the socket, because a new one would repeat its work.
    const kept = new Set(users.flatMap(({ task, startsOnce }) => (startsOnce ? task : [])));
    const stale = wanted.filter((task) => isUnmarked(task) && !kept.has(task));
    if (stale.length === 0) return;
    // Only running containers are measured. The others get the new socket when they start.
    for (const { task } of await engines.measure(stale)) {
      if (!isUnmarked(task)) continue;
      log(`Task ${task} must be replaced, because the relay of its Docker socket has ended`);
      const command = { kind: "task-restart", task, cause: "relay-ended" } as const;
      await loop.request({ kind: "write", key: randomUUID(), command }, REQUEST_MS);
    }
  }

  #markOf(task: string): string {
    return join(this.#folder, TASKS, task);
  }

  #keepMarks(tasks: ReadonlySet<string>): void {
    const folder = join(this.#folder, TASKS);
    for (const task of existsSync(folder) ? readdirSync(folder) : [])
      if (!tasks.has(task)) rmSync(this.#markOf(task), { force: true });
  }

  /** Whoever could use the engine's socket in a container can use this one, and nobody else. */
  async #copyAccess(): Promise<void> {
    for (const address of engineAddresses(process.env)) {
      const found = address.kind === "socket" ? await stat(address.path).catch(() => null) : null;
      if (found === null) continue;
      // A node that does not run as root can only choose one of its own groups.
      const mask = await chown(this.#socket, -1, found.gid).then(
        () => 0o666,
        () => 0o606,
      );
      return chmod(this.#socket, found.mode & mask);
    }
  }

  #run(): Promise<void> {
    this.#starting ??= this.#start().finally(() => (this.#starting = null));
    return this.#starting;
  }

  async #start(): Promise<void> {
    if (await answers(this.#socket)) return;
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    await startDaemon("relay", [this.#folder], async () => (await answers(this.#socket)) || null);
  }
}
