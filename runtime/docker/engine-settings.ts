import { existsSync } from "node:fs";
import type Docker from "dockerode";
import type { ContainerCreateOptions, MountSettings } from "dockerode";
import { z } from "zod";
import type { Options } from "../../state/spec.ts";
import type { Attachment, ContainerSpec } from "../engine.ts";
import { CALL_MS, isPodman, withTimeout } from "./client.ts";
import { LOG_DRIVER } from "./options.ts";
import { inPodmansWords } from "./podman-keys.ts";

/** Makes a new container follow what the operator has set for the whole engine. */

interface Settings {
  /** The log driver of a container that names none. */
  readonly logDriver: string;
  readonly hasSelinux: boolean;
}

/**
 * The operator may restart the engine with other settings. So an answer is used only this long,
 * unless an unbroken stream of events shows that the same engine still runs.
 */
const FRESH_MS = 5_000;
/** During a pull, the engine may need many seconds to answer. Then its last answer is used. */
const BUSY_MS = 1_000;
/** Most other log drivers refuse these options. */
const FILE_OPTIONS = ["max-size", "max-file", "compress"];

const infoSchema = z.object({
  LoggingDriver: z.string().min(1).catch(LOG_DRIVER),
  SecurityOptions: z.array(z.string()).catch([]),
});

/** Asks an engine for its settings. It asks rarely, because Docker starts programs to answer. */
export class EngineSettings {
  readonly #client: Docker;
  readonly #freshMs: number;
  #last: Settings | null = null;
  #answer: Promise<Settings> | null = null;
  #askedAtMs = 0;
  /** The open stream of the engine's events, and the one during which the engine last answered. */
  #stream: symbol | null = null;
  #answeredIn: symbol | null = null;

  constructor(client: Docker, freshMs: number = FRESH_MS) {
    this.#client = client;
    this.#freshMs = freshMs;
  }

  /** Call this when the stream of the engine's events has opened, and when it has ended. */
  noteStream(isOpen: boolean): void {
    this.#stream = isOpen ? Symbol("stream") : null;
  }

  /**
   * Returns what adapts the request for a container to this engine. Throws the client's errors if
   * the engine has never answered.
   */
  async finisher(
    { options, files }: ContainerSpec,
    attachment: Attachment | undefined,
  ): Promise<(body: ContainerCreateOptions) => ContainerCreateOptions> {
    const [settings, podman] = [await this.#read(), await isPodman(this.#client)];
    const isOwn = ({ Source, Target }: MountSettings): boolean =>
      Source === attachment?.resolvConf || files.some(({ target }) => target === Target);
    return (body) => {
      const logged = withLogDriver(podman ? inPodmansWords(body) : body, settings, options);
      return settings.hasSelinux ? withLabels(logged, isOwn) : logged;
    };
  }

  #read(): Promise<Settings> {
    const isSameEngine = this.#stream !== null && this.#stream === this.#answeredIn;
    const isFresh = isSameEngine || performance.now() - this.#askedAtMs < this.#freshMs;
    if (this.#answer !== null && isFresh) return this.#answer;
    this.#askedAtMs = performance.now();
    this.#answer = this.#ask().catch((error: unknown) => {
      if (this.#last !== null) return this.#last;
      this.#answer = null;
      throw error;
    });
    return this.#answer;
  }

  async #ask(): Promise<Settings> {
    // Podman needs seconds to describe itself. It uses SELinux wherever the machine has it, and
    // it chooses journald without being told to.
    if (await isPodman(this.#client))
      return { logDriver: LOG_DRIVER, hasSelinux: existsSync("/sys/fs/selinux/enforce") };
    const stream = this.#stream;
    const settings = await withTimeout(this.#last === null ? 2 * CALL_MS : BUSY_MS, async () => {
      const { LoggingDriver, SecurityOptions } = infoSchema.parse(await this.#client.info());
      const hasSelinux = SecurityOptions.some((option) => /^name=selinux\b/u.test(option));
      this.#last = { logDriver: LoggingDriver, hasSelinux };
      return this.#last;
    });
    this.#answeredIn = stream;
    return settings;
  }
}

/** Leaves the choice of the log driver to the engine, unless the service has made one. */
function withLogDriver(
  body: ContainerCreateOptions,
  { logDriver }: Settings,
  { logging: { driver, options } = { driver: "", options: {} } }: Options,
): ContainerCreateOptions {
  const wantsFiles = FILE_OPTIONS.some((name) => Object.hasOwn(options, name));
  if (logDriver === LOG_DRIVER || driver !== "" || wantsFiles) return body;
  return { ...body, HostConfig: { ...body.HostConfig, LogConfig: { Type: "", Config: options } } };
}

/**
 * Lets a container read the files that orch has written, although SELinux confines it. Only `Binds`
 * can ask for a label, and it cannot hold a path with a colon. The label is the shared one, because
 * several containers may have the same file.
 */
function withLabels(
  body: ContainerCreateOptions,
  isOwn: (mount: MountSettings) => boolean,
): ContainerCreateOptions {
  const { Mounts: all = [], Binds: given = [] } = body.HostConfig ?? {};
  const own = all.filter((mount) => isOwn(mount) && !(mount.Source + mount.Target).includes(":"));
  const binds = own.map((each) => `${each.Source}:${each.Target}:${each.ReadOnly ? "ro" : "rw"},z`);
  const Mounts = all.filter((mount) => !own.includes(mount));
  return { ...body, HostConfig: { ...body.HostConfig, Mounts, Binds: [...given, ...binds] } };
}
