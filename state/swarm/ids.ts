import type { ServiceFile } from "../spec.ts";

/*
 * The ids that Docker's tools see: 25 digits in base 36. They must never change, because running
 * containers have them in their labels.
 */

type ConfigKind = ServiceFile["kind"];
/** What the id of a service is made of. */
export type ServiceOrigin = Readonly<{ job: string; name: string; createdVersion: number }>;

const SEEDS = Int32Array.of(0x811c9dc5, 0x9e3779b9, 0x7f4a7c15, 0x2545f491, 0x68e31da4);
const DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz";
const DIGITS_PER_SEED = 5;
const VALUES_PER_SEED = 36 * 36 * 36 * 36 * 36;
/** The working space of `idOf`. */
const hashes = new Int32Array(SEEDS.length);
const digits = Array.from({ length: SEEDS.length * DIGITS_PER_SEED }, () => 0);

export function swarmClusterId(clusterId: string): string {
  return idOf(`cluster ${clusterId}`);
}

export function swarmNodeId(node: string): string {
  return idOf(`node ${node}`);
}

export function swarmServiceId(service: ServiceOrigin): string {
  return idOf(`service ${service.job}.${service.name} ${service.createdVersion}`);
}

export function swarmTaskId({ id, createdAtMs }: { id: string; createdAtMs: number }): string {
  return idOf(`task ${id} ${createdAtMs}`);
}

/** `record` is undefined for a network that exists only because services join it. */
export function swarmNetworkId(name: string, record: { createdIndex: number } | undefined): string {
  const id = idOf(`network ${name} ${record?.createdIndex ?? 0}`);
  return record === undefined ? marked("network", id) : id;
}

export function swarmConfigId(
  kind: ConfigKind,
  { job, name, createdAtMs }: { job: string | null; name: string; createdAtMs: number },
): string {
  const id = idOf(`${kind} ${job ?? ""}/${name} ${createdAtMs}`);
  return job === null ? id : marked(kind, id);
}

/**
 * Whether this is the id of a thing that came with a job, and so disappears with its services.
 * `docker stack rm` removes such a thing by its id when it is already gone, and that must succeed.
 */
export function cameWithJob(kind: ConfigKind | "network", id: string): boolean {
  return marked(kind, id) === id;
}

/** Replaces the last digits of an id with a checksum of the others. */
function marked(kind: string, id: string): string {
  const head = id.slice(0, -DIGITS_PER_SEED);
  return head + idOf(`${kind} ${head}`).slice(-DIGITS_PER_SEED);
}

/**
 * Each seed gives the last digits of one hash. Every log holder runs this for each event, so it
 * allocates only the result, and avoids `toString(36)` and string iterators, which are slow.
 */
function idOf(text: string): string {
  hashes.set(SEEDS);
  for (let at = 0; at < text.length; at++) {
    const point = text.codePointAt(at) ?? 0;
    if (point > 0xffff) at++;
    for (let seed = 0; seed < hashes.length; seed++) {
      let hash = Math.imul((hashes[seed] ?? 0) ^ point, 0x85ebca6b);
      hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
      hashes[seed] = hash ^ (hash >>> 16);
    }
  }
  for (let seed = 0; seed < hashes.length; seed++) {
    let rest = (((hashes[seed] ?? 0) >>> 0) % VALUES_PER_SEED) | 0;
    for (let place = DIGITS_PER_SEED - 1; place >= 0; place--) {
      digits[seed * DIGITS_PER_SEED + place] = DIGITS.charCodeAt(rest % DIGITS.length);
      rest = (rest / DIGITS.length) | 0;
    }
  }
  return String.fromCharCode(...digits);
}
