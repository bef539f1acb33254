import type { Route } from "../ingress/routes.ts";
import { networksOf } from "../overlay/networks.ts";
import { PRIORITIES } from "../schemas/services/device.ts";
import { isBatch } from "../services/slots.ts";
import type { JobSpec, NetworkSpec, ServiceSpec, VolumeSpec } from "../spec.ts";
import type { Seed } from "../tasks/seeds.ts";
import { dataHome, hostPath, plainTarget } from "../tasks/volume.ts";
import { describesMachine, leadsToMachine } from "./escapes.ts";
import type { ClonePlan } from "../data/clones.ts";
import { LOCAL_LOGGING } from "../schemas/services/options.ts";

/*
 * Turns the spec of an original into that of its clone. Each later version of the clone goes
 * through this too, so a second pass must change nothing.
 */

export type Separation = Pick<ClonePlan, "name" | "of" | "purpose" | "domain" | "without">;
type Bind = Extract<VolumeSpec, { kind: "bind" }>;

/** Programs that watch the engine would give the clone visitors, or run its schedules. */
const ACTIVE_LABEL = /^(?:traefik\.|caddy|ofelia\.|swarm\.cronjob\.|orch\.)/i;
/** A verification gets the processor last, and is the first to die for lack of memory. */
const HUMBLE = { cpuShares: 64, oomScoreAdj: 1000 } as const;

export function separated(spec: JobSpec, clone: Separation): JobSpec {
  if (clone.purpose === "trial") return spec;
  const kept = spec.services.filter(({ name }) => !clone.without.includes(name));
  const written = kept
    .flatMap(({ volumes }) => volumes)
    .flatMap((each) =>
      each.kind === "bind" && !each.readOnly && !leadsToMachine(each.source) ? each : [],
    );
  const main = mainDomain(kept, clone.domain);
  const services = kept.map((service) => {
    const moved = {
      ...service,
      volumes: [...service.volumes, ...coversOf(service, clone, written)].map((mount) =>
        ownMount(mount, clone, written),
      ),
      ...(service.seeds && { seeds: service.seeds.map((seed) => ownSeed(seed, clone)) }),
    };
    return clone.purpose === "rename" ? moved : ownService(moved, clone, main);
  });
  return { name: clone.name, services };
}

/** Returns the domain whose routes the clone gets under its own. */
export function mainDomain(services: JobSpec["services"], own: string | null): string | undefined {
  const routes = services.flatMap(({ routes: all = [] }) => all.filter(isServed));
  return (routes.find(({ domain }) => domain === own) ?? routes[0])?.domain;
}

function isServed({ redirect }: Route): boolean {
  return redirect === undefined;
}

function ownService(service: ServiceSpec, clone: Separation, main?: string): ServiceSpec {
  const { routes = [], labels, networks, swarmName, canary: _canary, ...named } = service;
  const { overlay: _overlay, spelling: _spelling, ...rest } = named;
  const { containerName, networkMode, logging, labels: ofContainer, ...linked } = service.options;
  const { externalLinks: _links, macAddress: _mac, ...options } = linked;
  const mode = networkMode === "bridge" || networkMode === "default" ? undefined : networkMode;
  const aliases = [containerName, swarmName].flatMap((alias) => alias ?? []);
  const joined = networksOf({ ...service, options: mode ? { networkMode: mode } : {} });
  const { domain, without, purpose } = clone;
  const own = routes.flatMap((route) =>
    domain !== null && route.domain === main && isServed(route) ? { ...route, domain } : [],
  );
  return {
    ...rest,
    // A global service would leave data on each node.
    type: isBatch(service) ? "batch" : "service",
    ports: [],
    dependsOn: service.dependsOn.filter((each) => !without.includes(each.service)),
    options: {
      ...options,
      ...(mode && { networkMode: mode }),
      ...(logging && LOCAL_LOGGING.includes(logging.driver) && { logging }),
      ...passive(ofContainer),
      ...(purpose === "verify" && HUMBLE),
    },
    ...passive(labels),
    ...(joined.length > 0 &&
      (networks ?? aliases[0]) !== undefined && {
        networks: joined.map((each) => ownNetwork(each, aliases)),
      }),
    ...(own.length > 0 && { routes: own }),
    ...(purpose === "verify" && { priority: PRIORITIES.min }),
  };
}

function passive(all: ServiceSpec["labels"] = {}): Pick<ServiceSpec, "labels"> {
  const labels = Object.entries(all).filter(([name]) => !ACTIVE_LABEL.test(name));
  return labels.length === 0 ? {} : { labels: Object.fromEntries(labels) };
}

function ownNetwork(network: NetworkSpec, further: readonly string[]): NetworkSpec {
  const { name, isInternal, aliases = [] } = network;
  const all = [...new Set([...aliases, ...further])];
  return { name, ...(isInternal && { isInternal }), ...(all.length > 0 && { aliases: all }) };
}

/** `written`: the mounts through which the job writes to the machine. */
/** A seed follows its mount, so that no edit of a clone reaches the original's folder. */
function ownSeed(seed: Seed, clone: Separation): Seed {
  const [path, home] = [rehomed(seed.path, clone), dataHome(clone.name)];
  const stays = clone.purpose === "rename" || isWithin(path, home);
  return { ...seed, path: stays ? path : inHome(home, seed.source) };
}

function ownMount(mount: VolumeSpec, clone: Separation, written: readonly Bind[]): VolumeSpec {
  if (mount.kind === "bind" && clone.purpose === "rename")
    return { ...mount, source: rehomed(mount.source, clone) };
  if (mount.kind === "bind") return ownBind(mount, clone, written);
  if (mount.kind !== "named" || clone.purpose === "rename") return mount;
  const {
    engineName,
    isExternal: _external,
    relative: _relative,
    labels: _labels,
    ...rest
  } = mount;
  const ofSlot = /\{\{ *\.Task\.Slot *\}\}/.test(engineName ?? "") && {
    engineName: `${clone.name}_${mount.name}_{{.Task.Slot}}`,
  };
  return { ...rest, ...ofSlot, driver: null, shared: false };
}

/** A path that the job only reads stays, because the clone cannot change it either. */
function ownBind(mount: Bind, clone: Separation, written: readonly Bind[]): Bind {
  const { mustExist: _mustExist, propagation: _propagation, ...rest } = mount;
  const { source, relative, readOnly } = mount;
  if (describesMachine(source)) return { ...mount, readOnly: true };
  const [path, home] = [rehomed(pathOf(mount), clone), dataHome(clone.name)];
  if (isWithin(path, home)) return { ...rest, source: path, shared: false };
  if (relative !== undefined && !source.endsWith(".sock"))
    return { ...rest, source: inHome(home, relative), shared: false };
  const isData = !readOnly || written.some((each) => isWithin(path, pathOf(each)));
  if (leadsToMachine(source) || !isData) return mount;
  // Only a relative path ties a reader to the node of its writer.
  const tie = readOnly && { relative: `./_root${path}` };
  return { ...rest, ...tie, source: `${home}/_root${path}`, shared: false };
}

/** A read-only path that stays would show the original's live data, and its sockets, inside it. */
function coversOf(
  service: ServiceSpec,
  clone: Separation,
  written: readonly Bind[],
): readonly Bind[] {
  const covers = new Map<string, Bind>();
  for (const outer of clone.purpose === "rename" ? [] : service.volumes) {
    if (outer.kind !== "bind" || !outer.readOnly || ownBind(outer, clone, written) !== outer)
      continue;
    for (const inner of written.filter((each) => isWithin(pathOf(each), pathOf(outer)))) {
      const target = plainTarget(outer.target) + pathOf(inner).slice(pathOf(outer).length);
      const isMounted = service.volumes.some((each) => plainTarget(each.target) === target);
      if (!isMounted && !isWithin(inner.source, dataHome(clone.name)))
        covers.set(target, { ...inner, target, readOnly: true });
    }
  }
  return [...covers.values()];
}

function pathOf({ source }: Bind): string {
  return hostPath(source) ?? source;
}

/** The same place as the CLI gives to a relative path. */
function inHome(home: string, relative: string): string {
  const parts: string[] = [];
  for (const part of relative.replace(/^~/, "_home").split("/")) {
    if (part === ".." && (parts.at(-1) ?? "_parent") !== "_parent") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part === ".." ? "_parent" : part);
  }
  return [home, ...parts].join("/");
}

function rehomed(path: string, { name, of }: Separation): string {
  return isWithin(path, dataHome(of)) ? dataHome(name) + path.slice(dataHome(of).length) : path;
}

function isWithin(path: string, folder: string): boolean {
  return `${path}/`.startsWith(`${folder}/`);
}
