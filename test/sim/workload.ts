import type { Prng } from "../../lib/prng.ts";
import type { Request, Response, UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { JobSpec } from "../../state/spec.ts";
import { KINDS, withKinds } from "./kinds.ts";
import { checkHistory, jobVerb } from "./history.ts";
import { GPU_JOBS, withGpus } from "./devices.ts";
import { withFirstStarts } from "./first-starts.ts";
import type { SimOptions } from "./options.ts";
import { Violation } from "./violation.ts";
import { release, RELEASES, type RolloutOptions, withRolloutRules } from "./rollout-rules.ts";
import type { SimHost } from "./host.ts";
import { checkServiceWrites, serviceCommand, STACK } from "./services.ts";
import { replicaSet } from "./replica-sets.ts";

/**
 * Simulates users and remembers the answers that they get. No acknowledged write may be lost, and
 * no read may be stale.
 */

const JOBS = ["alpha", "beta", "gamma", "fixed"] as const;

/** The job whose tasks must never run twice. */
export const ONCE = "once";
/** The job whose tasks have data. */
export const DATA = "data";
/** The job whose tasks have configs. */
export const FILES = "files";
/** A config that users set, and that this job uses. */
const SHARED = "shared";

/** The job whose services have health checks and depend on each other. */
export const ORDER = "order";
const SIDECARS = "sidecars";
const REPLICAS = "replicas";

export interface Ask {
  readonly request: Request;
  readonly done: (response: Response) => void;
}

interface Written {
  readonly key: string;
  readonly job: string;
  readonly command: UserCommand;
  /** Null until the write is acknowledged. */
  version: number | null;
}

export class Workload {
  readonly #prng: Prng;
  readonly #mayRemove: () => boolean;
  readonly #jobs: readonly string[];
  readonly #removesJobs: boolean;
  readonly #editsServices: boolean;
  readonly #usesVerbs: boolean;
  readonly #rollouts: RolloutOptions;
  readonly #hasFirstStarts: boolean;
  /** The cluster's time at which users change the job `RELEASES` next. */
  #releaseAtMs: number;
  /** The jobs that a user has tried to remove. */
  readonly #removed: Set<string> = new Set();
  readonly #writes: Written[] = [];
  /** The highest version of each job that any user has received. */
  readonly #floor: Map<string, number> = new Map();
  /** Writes with an unknown result. The user retries them with the same key. */
  readonly #unsettled: { readonly request: Request; readonly written: Written }[] = [];
  readonly #keepsContainers: boolean;
  #keys = 0;
  acknowledged = 0;
  unknown = 0;
  refused = 0;
  reads = 0;

  /**
   * `mayRemove`: whether users may remove configs yet. A new config gets a version above those of
   * all removed configs, but the registers must begin at version 1. So all registers are created
   * before any config is removed.
   */
  constructor(
    prng: Prng,
    mayRemove: () => boolean,
    options: Pick<
      SimOptions,
      | "hasOnce"
      | "hasData"
      | "hasFirstStarts"
      | "hasFiles"
      | "hasOrder"
      | "hasReleases"
      | "hasSidecars"
      | "hasKinds"
      | "hasReplicas"
      | "removesJobs"
      | "usesVerbs"
      | "keepsContainers"
      | "featureLevel"
      | "mixedLevels"
      | "editsServices"
      | "hasDevices"
      | "hasProxy"
      | "progressDeadlineMs"
    >,
  ) {
    this.#prng = prng;
    this.#mayRemove = mayRemove;
    const { hasOnce, hasData, hasFiles, hasOrder, removesJobs } = options;
    const others = [hasOnce ? [ONCE] : [], hasData ? [DATA] : [], hasFiles ? [FILES] : []];
    this.#jobs = [
      ...JOBS,
      ...others.flat(),
      ...(options.hasDevices ? GPU_JOBS : []),
      ...(hasOrder ? [ORDER] : []),
      ...(options.hasSidecars ? [SIDECARS] : []),
      ...(options.hasReplicas ? [REPLICAS, REPLICAS] : []),
      ...(options.hasKinds ? [KINDS, KINDS, KINDS, KINDS] : []),
    ];
    this.#removesJobs = removesJobs;
    this.#editsServices = options.editsServices;
    this.#usesVerbs = options.usesVerbs;
    this.#keepsContainers =
      options.keepsContainers && options.featureLevel >= 5 && !options.mixedLevels;
    this.#hasFirstStarts = options.hasFirstStarts;
    this.#rollouts = options;
    this.#releaseAtMs = options.hasReleases ? 0 : Infinity;
  }

  /** The next request of a user. */
  next(hosts: ReadonlyMap<string, SimHost>): Ask {
    const prng = this.#prng;
    const unsettled = prng.chance(300) ? this.#unsettled.shift() : undefined;
    if (unsettled !== undefined) return this.#ask(unsettled.request, unsettled.written);
    const timeMs = Math.max(
      ...Array.from(hosts.values(), ({ node }) => node?.replica.state.timeMs ?? 0),
    );
    if (timeMs > this.#releaseAtMs) return this.#release(timeMs);
    const roll = prng.below(100);
    const job = prng.pick(this.#jobs);
    const asked = this.#editsServices && prng.chance(400) ? prng.pick([...hosts.values()]) : null;
    if (asked?.node?.holdsLog === true) return this.#editService(job, asked.node.replica.state);
    if (roll < 40) return this.#read(job);
    if (roll < 45 && this.#mayRemove()) return this.#scratch();
    if (roll < 50) return this.#write(job, { kind: "job-stop", job, service: null });
    if (job === ORDER && roll < 57) {
      return this.#write(job, { kind: "job-start", job, service: null });
    }
    if (roll < 57 && this.#removesJobs) return this.#remove(job);
    if (roll >= 85 && this.#usesVerbs) return this.#write(job, jobVerb(prng, job));
    if (job === FILES) return this.#mayRemove() ? this.#files() : this.#read(job);
    const plain = withRolloutRules(jobSpec(prng, job), this.#keys, this.#rollouts);
    const spec = job === DATA && this.#hasFirstStarts ? withFirstStarts(plain) : plain;
    return this.#write(job, {
      kind: "job-put",
      spec,
      ifVersion: null,
      origin: null,
      isNameGuessed: false,
    });
  }

  /** Releases have their own pace, so that most of them get far enough to fail. */
  #release(timeMs: number): Ask {
    const prng = this.#prng;
    this.#releaseAtMs = timeMs + prng.between(500, 5_000);
    if (prng.chance(250)) return this.#write(RELEASES, jobVerb(prng, RELEASES));
    const rules = { ...this.#rollouts, hasProxy: false };
    const spec = withRolloutRules(release(prng, jobSpec(prng, "other")), this.#keys, rules);
    const put = { kind: "job-put", ifVersion: null, origin: null, isNameGuessed: false } as const;
    return this.#write(RELEASES, { ...put, spec });
  }

  #editService(drawn: string, state: ClusterState): Ask {
    // Two users have read the same index.
    const rival = this.#writes.findLast(
      ({ command }) => command.kind === "service-put" && command.ifIndex > 0,
    );
    if (rival !== undefined && this.#prng.chance(250)) return this.#write(rival.job, rival.command);
    const job = ["alpha", "fixed", ONCE, DATA].includes(drawn) ? drawn : STACK;
    const spec = withRolloutRules(jobSpec(this.#prng, job), this.#keys, this.#rollouts);
    const command = serviceCommand(this.#prng, state, spec);
    if (command.kind === "service-remove") this.#removed.add(job);
    return this.#write(job, command);
  }

  #read(job: string): Ask {
    const floor = this.#floor.get(job) ?? 0;
    return {
      request: { kind: "read", query: { kind: "job", job }, stale: false },
      done: (response) => {
        if (response.kind === "refused") {
          const mayBeGone = floor === 0 || this.#removed.has(job);
          if (response.fault.code === "not-found" && !mayBeGone) {
            throw new Violation(
              "linearizable",
              `${job} had version ${floor}, but was then not found`,
            );
          }
          return;
        }
        this.reads += 1;
        const version = numberAt(response.body, "version");
        if (version < floor) {
          throw new Violation(
            "linearizable",
            `${job} was read at version ${version}, although ${floor} was known`,
          );
        }
        this.#know(job, version);
      },
    };
  }

  /**
   * Writes or removes a config that no user reads. The checkers still compare it, because it is
   * part of the state.
   */
  #scratch(): Ask {
    this.#keys += 1;
    const name = "scratch";
    const data = `${this.#keys}`;
    const command = this.#prng.chance(500)
      ? ({ kind: "config-put", name, data, ifVersion: null } as const)
      : ({ kind: "config-remove", name, ifVersion: null } as const);
    return { request: { kind: "write", key: `scratch-${data}`, command }, done: () => {} };
  }

  /** Submits the job with configs, or sets the config that it shares with other jobs. */
  #files(): Ask {
    const data = this.#prng.pick(["AAAA", "BBBB", "CCCC"]);
    if (this.#prng.chance(300)) {
      this.#keys += 1;
      const command = { kind: "config-put", name: SHARED, data, ifVersion: null } as const;
      return { request: { kind: "write", key: `shared-${this.#keys}`, command }, done: () => {} };
    }
    const spec = withFiles(this.#prng);
    // The tag moves now and then.
    const pin = { digest: `sha256:${String(this.#keys % 2).repeat(64)}`, id: null };
    return this.#write(FILES, {
      kind: "job-put",
      spec,
      images: spec.services.map(({ name }) => ({ service: name, source: "registry", pin })),
      contents: [{ kind: "config", name: "own", data }],
      ifVersion: null,
      origin: null,
      isNameGuessed: false,
    });
  }

  /** Removing a job does not reset its version number, so all other checks stay valid. */
  #remove(job: string): Ask {
    this.#keys += 1;
    this.#removed.add(job);
    const command = { kind: "job-remove", job, force: this.#prng.chance(700) } as const;
    return { request: { kind: "write", key: `remove-${this.#keys}`, command }, done: () => {} };
  }

  #write(job: string, wanted: Extract<Request, { kind: "write" }>["command"]): Ask {
    const command =
      this.#keepsContainers && (wanted.kind === "job-stop" || wanted.kind === "job-restart")
        ? { ...wanted, keepsContainers: true as const }
        : wanted;
    this.#keys += 1;
    const written: Written = { key: `key-${this.#keys}`, job, command, version: null };
    this.#writes.push(written);
    return this.#ask({ kind: "write", key: written.key, command }, written);
  }

  #ask(request: Request, written: Written): Ask {
    return { request, done: (response) => this.#wrote(request, written, response) };
  }

  #wrote(request: Request, written: Written, response: Response): void {
    if (response.kind === "refused") {
      if (response.fault.code === "unknown") {
        this.unknown += 1;
        this.#unsettled.push({ request, written });
      } else {
        this.refused += 1;
      }
      return;
    }
    this.acknowledged += 1;
    const version = numberAt(response.body, "version");
    if (written.version !== null && written.version !== version) {
      const text = `${written.key} was acknowledged as version ${written.version}, then as ${version}`;
      throw new Violation("done once", text);
    }
    written.version = version;
    this.#know(written.job, version);
  }

  #know(job: string, version: number): void {
    this.#floor.set(job, Math.max(this.#floor.get(job) ?? 0, version));
  }

  /**
   * Called at the end. Every acknowledged write must be in the state, unless its job was removed.
   */
  check(state: ClusterState | undefined): void {
    if (state !== undefined) checkHistory(state);
    if (state !== undefined) checkServiceWrites(state, this.#writes);
    const versionOf = (job: string): number => state?.jobs.get(job)?.version ?? 0;
    for (const { key, job, version } of this.#writes) {
      if (versionOf(job) === 0 && this.#removed.has(job)) continue;
      if (version !== null && versionOf(job) < version) {
        const text = `${key} made ${job} version ${version}; the cluster has ${versionOf(job)}`;
        throw new Violation("acknowledged is kept", text);
      }
    }
  }
}

function numberAt(body: unknown, name: string): number {
  const value = typeof body === "object" && body !== null ? Reflect.get(body, name) : undefined;
  if (typeof value !== "number") throw new Violation("answers", `no ${name} in an answer`);
  return value;
}

function jobSpec(prng: Prng, name: string): JobSpec {
  if (name === "fixed") return fixedPort(prng);
  if (GPU_JOBS.includes(name)) return withGpus(prng, name, jobSpec(prng, "other"));
  if (name === ONCE) return once(prng);
  if (name === DATA) return withData(prng);
  if (name === SIDECARS) return withSidecars(prng);
  if (name === REPLICAS) return { name, services: [replicaSet(prng, true)] };
  if (name === KINDS) return withKinds(prng);
  if (name === ORDER) return inOrder(prng);
  const crashing = prng.chance(200);
  return {
    name,
    services: [
      {
        name: "web",
        type: "service",
        image: prng.chance(50) ? "missing" : "sim",
        driver: null,
        entrypoint: null,
        command: crashing ? ["exit", "1", "after", "700"] : ["listen", "80", "after", "1500"],
        environment: { STAMP: String(prng.uint32()) },
        workingDir: null,
        ports: prng.chance(300) ? [{ container: 80, host: null, protocol: "tcp" }] : [],
        volumes: [],
        files: [],
        replicas: prng.between(0, 5),
        reservations: { cpuMilli: 100, memoryMib: 64, diskMib: 0 },
        limits: { cpuMilli: null, memoryMib: null },
        options: {},
        restart: {
          condition: "any",
          delayMs: 500,
          maxAttempts: null,
          windowMs: 5_000,
        },
        constraints: [],
        spread: ["node.labels.disk"],
        maxPerNode: 5,
        stopGraceMs: 1_000,
        partition: "at-least-one",
        health: null,
        dependsOn: [],
      },
    ],
  };
}

/** The health checks of `db`: it becomes healthy, works only for a while, or never works. */
const CHECKS = [
  ["CMD", "pass", "after", "1500"],
  ["CMD", "fail", "after", "4000"],
  ["CMD", "fail"],
] as const;

/** A job whose service `web` waits until `db` is healthy and `setup` has completed. */
function inOrder(prng: Prng): JobSpec {
  const { services } = jobSpec(prng, "other");
  const health = {
    test: prng.pick(CHECKS),
    intervalMs: 1_000,
    timeoutMs: null,
    retries: 1,
    startPeriodMs: null,
    startIntervalMs: null,
  };
  return {
    name: ORDER,
    services: services.flatMap((service) => {
      const base = { ...service, image: "sim", ports: [] };
      const setup = ["exit", "0", "after", String(prng.between(0, 2_000))];
      const onFailure = { ...service.restart, condition: "on-failure" } as const;
      const needs = { isRequired: true, restarts: prng.chance(300) };
      return [
        { ...base, name: "db", replicas: 1, command: ["run"], health },
        { ...base, name: "setup", replicas: 1, command: setup, restart: onFailure },
        {
          ...base,
          command: ["run"],
          dependsOn: [
            { ...needs, service: "db", condition: "healthy" },
            { ...needs, service: "setup", condition: "completed" },
          ],
        },
      ];
    }),
  };
}

/** A job whose service `web` uses the network of `vpn`. Some updates change only `web`. */
function withSidecars(prng: Prng): JobSpec {
  const services = jobSpec(prng, "other").services.flatMap((service): JobSpec["services"] => {
    const base = { ...service, image: "sim", command: ["run"], ports: [] };
    return [
      { ...base, name: "vpn", replicas: 1, environment: { STAMP: String(prng.below(2)) } },
      {
        ...base,
        options: { networkMode: "service:vpn" },
        dependsOn: [{ service: "vpn", condition: "started", isRequired: true, restarts: true }],
      },
    ];
  });
  return { name: SIDECARS, services };
}

/** A job whose tasks must always run on the node that has their data. */
function withData(prng: Prng): JobSpec {
  const { services } = jobSpec(prng, "other");
  const volume = { kind: "named", name: "files", driver: null, shared: false } as const;
  const web = services.map((service) => ({
    ...service,
    image: "sim",
    replicas: prng.between(0, 3),
    volumes: [{ ...volume, target: "/files", readOnly: false }],
  }));
  const readers = web.map((service) => ({
    ...service,
    name: "reader",
    volumes: [{ ...volume, target: "/files", readOnly: true }],
  }));
  return { name: DATA, services: prng.chance(500) ? [...web, ...readers] : web };
}

/** A job whose tasks use the job's own config, and sometimes also the shared config. */
function withFiles(prng: Prng): JobSpec {
  const { services } = jobSpec(prng, "other");
  const file = { kind: "config", version: 0, isFolder: false, uid: 0, gid: 0, mode: 292 } as const;
  const own = { ...file, external: false, name: "own", target: "/own" };
  const shared = { ...file, external: true, name: SHARED, target: "/shared" };
  const files = prng.chance(500) ? [own, shared] : [own];
  return {
    name: FILES,
    services: services.map((service) => ({ ...service, image: "sim", files })),
  };
}

/**
 * A job whose only task has a fixed port and ends only when it is killed. A replacement would fail
 * if it started before the old task has ended.
 */
function fixedPort(prng: Prng): JobSpec {
  const { services } = jobSpec(prng, "other");
  return {
    name: "fixed",
    services: services.map((service) => ({
      ...service,
      image: "sim",
      command: ["stubborn"],
      ports: [{ container: 80, host: 8_080, protocol: "tcp" }],
      replicas: 1,
      restart: { ...service.restart, maxAttempts: 2 },
      stopGraceMs: 3_000,
    })),
  };
}

/**
 * A job whose tasks may never run twice. Some of them end as soon as they are told to, some only
 * when they are killed, and some by themselves.
 */
function once(prng: Prng): JobSpec {
  const { services } = jobSpec(prng, "other");
  const command = prng.pick([["run"], ["stubborn"], ["exit", "1", "after", "3000"]]);
  const stopGraceMs = prng.pick([0, 1_000, 3_000]);
  return {
    name: ONCE,
    services: services.map((service) => ({
      ...service,
      image: "sim",
      command,
      replicas: prng.between(0, 3),
      stopGraceMs,
      partition: "at-most-one",
    })),
  };
}
