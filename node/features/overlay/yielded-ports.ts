import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { readJsonFile, replaceFile } from "../../../io/files.ts";
import { isInRange } from "../../../lib/net/ip-range.ts";
import { plain } from "../../../lib/plain.ts";
import type { Listener } from "./listeners.ts";

/** The command lines of an agent and of the ingress's HAProxy. */
const OWN_PROCESS = /orch-agent|\0-C\0[^\0]*-proxy\0$/;
/** The container's address in the command line of docker-proxy. */
const PROXY_TARGET = /\0-container-ip\0([\d.]+)\0/;
const savedSchema = z.array(z.tuple([z.string(), z.string()]));

interface Parts {
  readonly folder: string;
  readonly procFolder?: string;
  /** The programs that listen on these ports, except those that orch is about to replace. */
  readonly findListeners: (ports: readonly string[]) => Promise<readonly Listener[]>;
  /** The subnet of the node's tasks. */
  readonly subnet: () => string | undefined;
  /** The ids of the node's containers that are about to end. Never throws. */
  readonly endingContainers: () => Promise<readonly string[]>;
  /** Resolves when the agent has the change. */
  readonly onChange: () => Promise<void>;
}

/**
 * The ports that this node has found in use. Neither its agent nor its proxy tries them again until
 * a user's command finds them free, because sshd too leaves its port for a moment when it restarts.
 * They are kept on disk, because after a reboot orch may start first. See decision 0146.
 */
export class YieldedPorts {
  readonly #parts: Parts;
  readonly #file: string;
  readonly #programs: Map<string, string>;
  #saving: Promise<void> = Promise.resolve();
  #isSaved = true;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#file = join(parts.folder, "yielded-ports.json");
    this.#programs = new Map(readJsonFile(this.#file, savedSchema));
  }

  /** The program that had each port, by `portName`. */
  get programs(): ReadonlyMap<string, string> {
    return this.#programs;
  }

  /**
   * Call this with the ports that could not be bound. One without a listener is not yielded,
   * because an outgoing connection may have had its number by chance.
   */
  async note(ports: readonly string[]): Promise<void> {
    const unknown = ports.filter((port) => !this.#programs.has(port));
    const foreign = await this.#foreign(await this.#listeners(unknown));
    // A process that starts or ends shows no pid, and may be orch's own. So it must be found twice.
    const again = await this.#listeners(foreign.map(({ port }) => port));
    const programs = new Map(foreign.map(({ port, program }) => [port, program]));
    const lasting = again.filter(({ port, program }) => programs.get(port) === program);
    for (const { port, program } of lasting)
      this.#programs.set(port, plain(program.replace(/ \(pid \d+\)$/, "")));
    await this.#settle(lasting.length > 0);
  }

  /**
   * Lets the node take the ports of the containers that `stop` ends: those that they publish, and
   * those that become free meanwhile, because a container in the host's network publishes none.
   */
  async takeOver<T>(published: readonly string[], stop: () => Promise<T>): Promise<T> {
    const inUse = (ports: readonly string[]): Promise<readonly string[]> =>
      this.#listeners(ports).then(
        (found) => found.map(({ port }) => port),
        () => ports,
      );
    const before = await inUse([...this.#programs.keys()]);
    const result = await stop();
    const after = new Set(await inUse(before));
    await this.forget([...published, ...before.filter((port) => !after.has(port))]);
    return result;
  }

  /** Lets the node take these ports. */
  async forget(ports: readonly string[]): Promise<void> {
    await this.#settle(ports.filter((port) => this.#programs.delete(port)).length > 0);
  }

  async #listeners(ports: readonly string[]): Promise<readonly Listener[]> {
    return ports.length === 0 ? [] : this.#parts.findListeners(ports);
  }

  /** Leaves out orch's daemons, the engine's proxies for its tasks, and tasks that will end. */
  async #foreign(listeners: readonly Listener[]): Promise<readonly Listener[]> {
    if (listeners.length === 0) return [];
    const [subnet = "", ending] = [this.#parts.subnet(), await this.#parts.endingContainers()];
    const foreign: Listener[] = [];
    for (const listener of listeners) {
      const read = (name: string): Promise<string> =>
        readFile(`${this.#parts.procFolder ?? "/proc"}/${listener.pid}/${name}`, "latin1").catch(
          () => "",
        );
      const [words, group] = await Promise.all([read("cmdline"), read("cgroup")]);
      const [, target] = PROXY_TARGET.exec(words) ?? [];
      const isOwn =
        OWN_PROCESS.test(words) ||
        (target !== undefined && isInRange(target, subnet)) ||
        ending.some((id) => group.includes(id));
      const hasEnded = listener.pid !== undefined && words === "";
      if (!isOwn && !hasEnded) foreign.push(listener);
    }
    return foreign;
  }

  /** If the disk is full, the next call writes the file. */
  async #settle(hasChanged: boolean): Promise<void> {
    if (hasChanged || !this.#isSaved)
      this.#saving = this.#saving.then(async () => {
        const written = replaceFile(this.#file, JSON.stringify([...this.#programs]));
        this.#isSaved = await written.then(() => true).catch(() => false);
      });
    if (hasChanged) await Promise.all([this.#saving, this.#parts.onChange()]);
  }
}
