import { addAbortListener } from "node:events";
import { hostname } from "node:os";
import type Docker from "dockerode";
import { z } from "zod";
import { messageOf, OrchError } from "../../../lib/errors.ts";
import type { EngineAddress } from "../address.ts";
import { CALL_MS, connect, statusOf, unavailable, withTimeout } from "../client.ts";
import { setFreezer } from "./freezer.ts";
import { CLUSTER_LABEL, SLOT_LABEL, TASK_LABEL } from "../spec.ts";
import { dockerVolumes } from "./volume-store.ts";

export interface VolumeDriver {
  readonly name: string;
  readonly options: Readonly<Record<string, string>>;
}

export interface MountingContainer {
  readonly id: string;
  readonly name: string;
  /** `JOB.SERVICE`, or empty if it is no task. */
  readonly service: string;
  readonly task: string | null;
  readonly isPaused: boolean;
  readonly mounts: readonly {
    readonly volume: string | null;
    readonly source: string;
    readonly target: string;
    readonly isWritable: boolean;
  }[];
}

/** How long each try waits for the engine before it thaws the container itself. */
const UNPAUSE_MS = [300, 2_000, 10_000];
/** As runc says it with cgroup v1 and v2. */
const NOT_FROZEN = /unable to freeze|waiting for the cgroup to freeze/u;
const THAW_EVERY_MS = 250;

const infoSchema = z.object({ Name: z.string(), DockerRootDir: z.string() });

/** What copies and moves need from an engine. All methods throw OrchError. */
export class DataEngine {
  readonly #address: EngineAddress;
  readonly #client: Docker;

  constructor(address: EngineAddress) {
    this.#address = address;
    this.#client = connect(address);
  }

  /** The folder with the engine's data. Null if it is on another machine. */
  async folder(): Promise<string | null> {
    const info = await this.#call<unknown>("describe itself", () => this.#client.info());
    const { Name, DockerRootDir } = infoSchema.parse(info);
    return Name === hostname() ? DockerRootDir : null;
  }

  /** Null if the volume does not exist. */
  async volume(name: string): Promise<{ driver: VolumeDriver; folder: string } | null> {
    const volume = this.#client.getVolume(name);
    const found = await this.#call(`inspect ${name}`, () => volume.inspect(), [404]);
    if (found === null) return null;
    const driver = { name: found.Driver, options: found.Options ?? {} };
    return { driver, folder: found.Mountpoint };
  }

  /** Creates a local volume, unless it exists. */
  async createVolume(
    name: string,
    labels: Readonly<Record<string, string>>,
    options: VolumeDriver["options"],
  ): Promise<void> {
    if ((await this.volume(name)) !== null) return;
    const body = { Name: name, Driver: "local", Labels: labels, DriverOpts: options };
    await this.#call(`create ${name}`, () => this.#client.createVolume(body));
  }

  removeVolume(name: string): Promise<void> {
    return dockerVolumes(this.#client).remove(name);
  }

  /** Removes the volumes whose names begin so, unless a container still has them. */
  async removeVolumes(prefix: string): Promise<void> {
    const filters = { name: [prefix] };
    const listed = await this.#call("list volumes", () => this.#client.listVolumes({ filters }));
    for (const { Name } of (listed?.Volumes ?? []).filter((it) => it.Name.startsWith(prefix))) {
      const volume = this.#client.getVolume(Name);
      await this.#call<unknown>(`remove ${Name}`, () => volume.remove(), [404, 409]);
    }
  }

  /** Removes the ended containers of orch that have the volume, as they prevent its removal. */
  async releaseVolume(name: string): Promise<void> {
    const filters = { volume: [name], label: [CLUSTER_LABEL] };
    for (const { Id } of await this.#list({ all: true, filters })) {
      // Without `force`, the engine refuses to remove a container that runs.
      const container = this.#client.getContainer(Id);
      await this.#call<unknown>("remove a container", () => container.remove(), [404, 409]);
    }
  }

  /** The paths that a task's container mounts. None if it does not exist yet. */
  async sourcesOf(task: string): Promise<readonly string[]> {
    const listed = await this.#list({ all: true, filters: { label: [`${TASK_LABEL}=${task}`] } });
    return listed.flatMap(({ Mounts }) => Mounts.map(({ Source }) => Source));
  }

  /** The containers that run or are paused. */
  async containers(): Promise<readonly MountingContainer[]> {
    const listed = await this.#list({ all: true, filters: { status: ["running", "paused"] } });
    return listed.map(({ Id, Names, State, Mounts, Labels }) => ({
      id: Id,
      name: Names[0]?.replace(/^\//u, "") ?? Id,
      service: Labels?.[SLOT_LABEL]?.replace(/\.[^.]*$/u, "") ?? "",
      task: Labels?.[TASK_LABEL] ?? null,
      isPaused: State === "paused",
      mounts: Mounts.map(({ Name, Source, Destination, RW }) => ({
        volume: Name || null,
        source: Source,
        target: Destination,
        isWritable: RW,
      })),
    }));
  }

  /**
   * Returns false if the container has ended, or somebody else has paused it. runc gives up on a
   * process that waits for the disk, so this tries again until `limit` aborts. With cgroup v2 it
   * takes ten seconds to give up, so the other processes are thawed at the limit.
   */
  async pause(id: string, limit: AbortSignal): Promise<boolean> {
    const container = this.#client.getContainer(id);
    const call = async (): Promise<"paused" | "busy"> => {
      try {
        await container.pause();
        return "paused";
      } catch (error) {
        if (NOT_FROZEN.test(messageOf(error))) return "busy";
        throw error;
      }
    };
    let thawing: NodeJS.Timeout | undefined;
    const listener = addAbortListener(limit, () => {
      setFreezer(id, "thawed");
      // runc may not have begun yet.
      thawing = setInterval(setFreezer, THAW_EVERY_MS, id, "thawed");
    });
    try {
      for (;;) {
        const answer = await this.#call("pause a container", call, [404, 409]);
        if (answer !== "busy") return answer !== null;
        limit.throwIfAborted();
      }
    } finally {
      listener[Symbol.dispose]();
      clearInterval(thawing);
    }
  }

  /**
   * Does nothing if the container is not paused. A pause also freezes a health check that is
   * starting, and that check blocks the engine's unpause. So this method thaws the cgroup if the
   * engine is slow. The next try freezes it first, because the engine unpauses only a frozen one.
   */
  async resume(id: string): Promise<void> {
    const container = this.#client.getContainer(id);
    const call = async (): Promise<void> => {
      let failure: unknown;
      for (const [tries, waitMs] of UNPAUSE_MS.entries()) {
        if (tries > 0) setFreezer(id, "frozen");
        const thaw = setTimeout(setFreezer, waitMs, id, "thawed");
        try {
          await container.unpause();
          return;
        } catch (error) {
          failure = error;
        } finally {
          clearTimeout(thaw);
        }
        setFreezer(id, "thawed");
        if (!(await container.inspect()).State.Paused) return;
      }
      throw failure;
    };
    await this.#call("resume a container", call, [404]);
  }

  async #list(options: Docker.ContainerListOptions): Promise<readonly Docker.ContainerInfo[]> {
    return (await this.#call("list containers", () => this.#client.listContainers(options))) ?? [];
  }

  /** Returns null if the engine answers with one of the `expected` statuses. */
  async #call<T>(
    what: string,
    call: () => Promise<T>,
    expected: readonly number[] = [],
  ): Promise<T | null> {
    try {
      return await withTimeout(CALL_MS, call);
    } catch (error) {
      if (expected.includes(statusOf(error) ?? 0)) return null;
      throw new OrchError(unavailable(this.#address, what, error), error);
    }
  }
}
