import { basename, resolve } from "node:path";
import type Docker from "dockerode";
import { jobNameFrom, SAVED_IMAGE } from "../../../state/names.ts";
import type { NodeFacts } from "../../../state/nodes/node-record.ts";
import { MAX_COMPOSE_PROJECTS } from "../../../state/schemas/nodes/node.ts";
import { plainTarget } from "../../../state/tasks/volume.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { OrderOf } from "../../../state/data/records.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import {
  type composeProjectSchema,
  MAX_COMPOSE_CONTAINERS,
} from "../../../state/schemas/data/take-over.ts";
import type { Observation } from "../../../state/take-over/differences.ts";
import type { EngineAddress } from "../address.ts";
import { CALL_MS, connect, statusOf, textOf, unavailable, withTimeout } from "../client.ts";
import { describe, inspectionSchema } from "../images/inspection.ts";
import { CLUSTER_LABEL } from "../spec.ts";
import { ANONYMOUS_VOLUME, observe } from "./compose-settings.ts";
import { follow } from "./volumes.ts";

type Project = DataOf<typeof composeProjectSchema>;
type Container = Project["containers"][number];
type Original = OrderOf<"compose">["containers"][number];

const LABEL = "com.docker.compose";
const DEFAULT_STOP_S = 10;
/** A list of all containers costs the engine more than one of volumes. */
const QUIET_MS = 300_000;
const COMMIT_MS = 1_800_000;

/** An image that Compose has built passes the project's label on to any container. */
function isOfCompose({ Labels }: Docker.ContainerInfo): boolean {
  return `${LABEL}.oneoff` in Labels && !(CLUSTER_LABEL in Labels);
}

function networksIn(containers: readonly Docker.ContainerInfo[]): ReadonlySet<string> {
  return new Set(containers.flatMap((each) => Object.keys(each.NetworkSettings?.Networks ?? {})));
}

/** Calls `tell` with the engine's projects, at once and whenever they may have changed. */
export function followProjects(
  address: EngineAddress,
  tell: (projects: NonNullable<NodeFacts["composeProjects"]>) => void,
  signal: AbortSignal,
): Promise<void> {
  // Each change becomes a log entry, so `docker compose run` from a cron job must not be one.
  const label = [`${LABEL}.oneoff=False`];
  const filters = {
    type: ["container"],
    event: ["create", "start", "die", "stop", "destroy"],
    label,
  };
  const list = (): Promise<NonNullable<NodeFacts["composeProjects"]> | null> =>
    withTimeout(CALL_MS, (abortSignal) =>
      connect(address).listContainers({ all: true, filters: { label }, abortSignal }),
    )
      .then(projectsOf)
      .catch(() => null);
  return follow({ address, filters, list, quietMs: QUIET_MS }, tell, signal);
}

function projectsOf(
  listed: readonly Docker.ContainerInfo[],
): NonNullable<NodeFacts["composeProjects"]> {
  const byName = Map.groupBy(listed.filter(isOfCompose), ({ Labels }) =>
    jobNameFrom(Labels[`${LABEL}.project`] ?? ""),
  );
  return Array.from(byName, ([name, own]) => ({
    name,
    folder: jobNameFrom(basename(own[0]?.Labels[`${LABEL}.project.working_dir`] ?? "")),
    isRunning: own.some(({ State }) => ["running", "paused", "restarting"].includes(State)),
  }))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .slice(0, MAX_COMPOSE_PROJECTS);
}

/**
 * The containers and volumes that Docker Compose has made for one project. All methods throw
 * OrchError `engine-refused` or `engine-unavailable`.
 */
export class ComposeProject {
  readonly #address: EngineAddress;
  readonly #client: Docker;
  readonly #name: string;
  readonly #label: string[];

  constructor(address: EngineAddress, name: string) {
    this.#address = address;
    this.#client = connect(address);
    this.#name = name;
    this.#label = [`${LABEL}.project=${name}`];
  }

  /** `isEmpty` says whether a folder of the engine's machine is known to be empty. */
  async describe(isEmpty: (path: string) => Promise<boolean>): Promise<Project> {
    const filters = { label: this.#label };
    const [listed, volumes] = await Promise.all([
      this.containers(true),
      this.#call("list volumes", () => this.#client.listVolumes({ filters })),
    ]);
    if (listed.length > MAX_COMPOSE_CONTAINERS) {
      const message = `The project has more than ${MAX_COMPOSE_CONTAINERS} containers`;
      throw new OrchError(fault("engine-refused", message, "Remove those that have ended."));
    }
    const containers = await Promise.all(listed.map(({ Id }) => this.#describe(Id, isEmpty)));
    return {
      containers: containers
        .flatMap((each) => each ?? [])
        .toSorted((a, b) => a.name.localeCompare(b.name)),
      volumes: (volumes?.Volumes ?? []).map(({ Name }) => Name).toSorted(),
    };
  }

  /** Reads what a take-over compares with the job. */
  async observe(): Promise<Pick<Project, "sharedNetworks"> & { observation: Observation }> {
    const [own, all, networks] = await Promise.all([
      this.containers(true),
      this.#call("list containers", () => this.#client.listContainers({ all: true })),
      this.#call("list networks", () => this.#client.listNetworks()),
    ]);
    const others = (all ?? []).filter(({ Id }) => !own.some((each) => each.Id === Id));
    const containers = await Promise.all(
      own.map(async ({ Id, ImageID }) => {
        const [found, image] = await Promise.all([this.#inspect(Id), this.#image(ImageID)]);
        return found === null ? [] : observe(found, image?.Config, networks ?? [], others);
      }),
    );
    // The newest container comes first, and a one-off command may have been given other files.
    const labels = own.find(({ Labels }) => Labels[`${LABEL}.oneoff`] === "False")?.Labels ?? {};
    const folder = labels[`${LABEL}.project.working_dir`] ?? "/";
    const paths = (key: string): string[] =>
      (labels[`${LABEL}.project.${key}`] ?? "")
        .split(",")
        .flatMap((path) => (path === "" ? [] : resolve(folder, path)));
    const [composeFiles, envFiles] = [paths("config_files"), paths("environment_file")];
    return {
      // Tasks that an earlier try has left are no neighbours.
      sharedNetworks: [
        ...networksIn(own).intersection(
          networksIn(others.filter(({ Labels }) => Labels["orch.job"] !== this.#name)),
        ),
      ],
      observation: { source: { folder, composeFiles, envFiles }, containers: containers.flat() },
    };
  }

  async containers(all: boolean): Promise<readonly Docker.ContainerInfo[]> {
    const options = { all, filters: { label: this.#label } };
    const listed = await this.#call("list containers", () => this.#client.listContainers(options));
    return (listed ?? []).filter(isOfCompose);
  }

  async #describe(
    id: string,
    isEmpty: (path: string) => Promise<boolean>,
  ): Promise<Container | null> {
    const found = await this.#inspect(id);
    if (found === null) return null;
    const { Name, State, Config, HostConfig, NetworkSettings, Mounts, Image } = found;
    const image = await this.#image(Image);
    const { createdMs: _createdMs, ...pin } =
      image === null
        ? { createdMs: 0, digest: null, id: null }
        : describe(inspectionSchema.parse(image), Config.Image);
    const declared = Object.keys(image?.Config?.Volumes ?? {}).map(plainTarget);
    const mounts: Container["mounts"][number][] = [];
    for (const { Type, Name: volume = "", Source, Destination: target, RW } of Mounts) {
      if (Type !== "bind" && Type !== "volume") continue;
      const kind = Type === "bind" ? "bind" : ANONYMOUS_VOLUME.test(volume) ? "anonymous" : "named";
      const hasData = RW && !(await isEmpty(Source));
      mounts.push({
        kind,
        source: Type === "bind" ? Source : volume,
        target,
        hasData,
        isOfImage: declared.includes(target),
      });
    }
    const { Name: policy = "", MaximumRetryCount: retries = 0 } = HostConfig.RestartPolicy ?? {};
    const isOneOff = Config.Labels[`${LABEL}.oneoff`] === "True";
    return {
      id,
      name: Name.replace(/^\//u, ""),
      isRunning: State.Running,
      restart: { name: policy || "no", retries },
      ports: Object.entries(NetworkSettings.Ports ?? {}).flatMap(([port, bindings]) =>
        (bindings ?? []).map(({ HostPort }) => port.replace(/^\d+/u, HostPort)),
      ),
      service: isOneOff ? "" : (Config.Labels[`${LABEL}.service`] ?? ""),
      slot: Number(Config.Labels[`${LABEL}.container-number`]) || 1,
      image: Config.Image,
      pin: pin.id === null ? null : pin,
      mounts,
    };
  }

  /** A container that has been removed is skipped, here and below. */
  async setRestart({ id, name }: Original, restart: Original["restart"]): Promise<void> {
    const RestartPolicy = { Name: restart.name, MaximumRetryCount: restart.retries };
    const update = (): Promise<unknown> => this.#client.getContainer(id).update({ RestartPolicy });
    await this.#call(`change the restart policy of ${name}`, update);
  }

  /** Gives the container its own signal and grace period. */
  async stop({ id, name }: Original): Promise<void> {
    const config = (await this.#inspect(id))?.Config ?? {};
    const graceS = "StopTimeout" in config ? Number(config.StopTimeout) : DEFAULT_STOP_S;
    const t = graceS < 0 ? DEFAULT_STOP_S : graceS;
    const stop = (): Promise<unknown> => this.#client.getContainer(id).stop({ t });
    await this.#call(`stop ${name}`, stop, t * 1_000 + 4 * CALL_MS);
  }

  async start({ id, name }: Original): Promise<void> {
    await this.#call<unknown>(
      `start ${name}`,
      () => this.#client.getContainer(id).start(),
      4 * CALL_MS,
    );
  }

  async restoreName({ id, name }: Original): Promise<void> {
    await this.#call<unknown>(`rename ${name}`, () =>
      this.#client.getContainer(id).rename({ name }),
    );
  }

  /** Whether the container runs, and its health check has no verdict yet. */
  async isStarting({ id }: Original): Promise<boolean> {
    const state = (await this.#inspect(id))?.State;
    return state?.Running === true && state.Health?.Status === "starting";
  }

  /** Removes a stopped container. An image keeps the files that it has written outside mounts. */
  async remove({ id, name }: Original): Promise<void> {
    const found = await this.#inspect(id);
    if (found === null) return;
    const container = this.#client.getContainer(id);
    // A container of the image would inherit the labels, and pass for Compose's. None can be unset.
    const Labels = Object.fromEntries(Object.keys(found.Config.Labels).map((key) => [key, ""]));
    const image = { container: id, repo: SAVED_IMAGE, tag: name.slice(0, 128) };
    const commit = (): Promise<unknown> => container.commit({ _query: image, _body: { Labels } });
    // The engine also answers 404 if it lacks a layer.
    if ((await this.#call(`save ${name} as an image`, commit, COMMIT_MS)) === null)
      throw new OrchError(
        fault("engine-refused", `The engine cannot save ${name} as an image`, ""),
      );
    await this.#call<unknown>(`remove ${name}`, () => container.remove(), COMMIT_MS);
  }

  #image(id: string): Promise<Docker.ImageInspectInfo | null> {
    return this.#call("inspect an image", () => this.#client.getImage(id).inspect());
  }

  #inspect(id: string): Promise<Docker.ContainerInspectInfo | null> {
    return this.#call("inspect a container", () => this.#client.getContainer(id).inspect());
  }

  /** Returns null if the object is gone, or is already as it should be. */
  async #call<T>(what: string, call: () => Promise<T>, limitMs = CALL_MS): Promise<T | null> {
    try {
      return await withTimeout(limitMs, call);
    } catch (error) {
      const status = statusOf(error);
      if (status === 304 || (status === 404 && !/network/iu.test(textOf(error)))) return null;
      if (status === null) throw new OrchError(unavailable(this.#address, what, error), error);
      const message = `The engine cannot ${what}: ${textOf(error)}`;
      throw new OrchError(fault("engine-refused", message, ""), error);
    }
  }
}
