import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { readJsonFile, replaceFile } from "../../../io/files.ts";
import { plain } from "../../../lib/plain.ts";

/** The command lines of an agent and of the ingress's HAProxy. */
const OWN_PROCESS = /orch-agent|\0-C\0[^\0]*-proxy\0$/;
const savedSchema = z.array(z.tuple([z.string(), z.string()]));

interface Parts {
  readonly folder: string;
  /** The programs that listen on these ports, except those that orch is about to replace. */
  readonly findListeners: (
    ports: readonly string[],
  ) => Promise<readonly { port: string; program: string; pid?: string | undefined }[]>;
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
    const listeners = unknown.length === 0 ? [] : await this.#parts.findListeners(unknown);
    const { size } = this.#programs;
    for (const { port, program, pid } of listeners) {
      const words = await readFile(`/proc/${pid}/cmdline`, "latin1").catch(() => "");
      if (!OWN_PROCESS.test(words))
        this.#programs.set(port, plain(program.replace(/ \(pid \d+\)$/, "")));
    }
    await this.#settle(this.#programs.size > size);
  }

  /** Lets the node take these ports. */
  async forget(ports: readonly string[]): Promise<void> {
    await this.#settle(ports.filter((port) => this.#programs.delete(port)).length > 0);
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
