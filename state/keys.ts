import type { Command } from "./command.ts";
import type { DataOf } from "./schemas/data-of.ts";
import type { keyOrdersSchema, keysSchema } from "./schemas/access/keys.ts";
import type { Config } from "./configs/config.ts";

export interface Keys extends DataOf<typeof keysSchema> {}
export interface KeyOrders extends DataOf<typeof keyOrdersSchema> {}

/** The record of a cluster that has never replaced a key. */
export const FIRST_KEYS: Keys = {
  sealing: { wanted: 0, generation: 0, id: null, former: null },
  adminToken: { generation: 0, atMs: 0 },
};

/** A step seals about this much again, so that it fits into an entry and holds up no write. */
const RESEAL_CHARACTERS = 256 * 1024;
/** What a value takes in an entry besides its name and its data. */
const VALUE_CHARACTERS = 40;

/** Names the key of a sealed value: its format and its id are nine bytes, or twelve characters. */
export function keyIdOf(sealed: string): string {
  return sealed.slice(0, 12);
}

export interface SealedValue {
  /** The `configKey` of the secret. */
  readonly key: string;
  readonly version: number;
  readonly data: string;
}

/** All sealed values of the state are versions of secrets. */
export function* sealedValues(secrets: Iterable<readonly [string, Config]>): Iterable<SealedValue> {
  for (const [key, secret] of secrets)
    for (const { version, data } of [secret, ...secret.older]) yield { key, version, data };
}

export function isKeyInUse(secrets: Iterable<readonly [string, Config]>, id: string): boolean {
  for (const { data } of sealedValues(secrets)) if (keyIdOf(data) === id) return true;
  return false;
}

export type SealingTask =
  | { readonly kind: "none" }
  | { readonly kind: "switch"; readonly generation: number }
  | { readonly kind: "reseal"; readonly values: readonly SealedValue[] }
  | { readonly kind: "end" };

/**
 * What the manager must do next to replace the sealing key. `heldIds` names the keys that it has:
 * after a recovery, values may have a key that the state no longer names.
 */
export function nextSealingTask(
  { wanted, generation, id, former }: Keys["sealing"],
  secrets: Iterable<readonly [string, Config]>,
  heldIds: readonly string[],
): SealingTask {
  if (former === null)
    return wanted > generation ? { kind: "switch", generation: wanted } : { kind: "none" };
  const values: SealedValue[] = [];
  const oldIds = new Set([former.id, ...heldIds].filter((each) => each !== id));
  let characters = 0;
  for (const value of sealedValues(secrets)) {
    if (characters >= RESEAL_CHARACTERS) break;
    if (!oldIds.has(keyIdOf(value.data))) continue;
    values.push(value);
    characters += value.key.length + value.data.length + VALUE_CHARACTERS;
  }
  return values.length === 0 ? { kind: "end" } : { kind: "reseal", values };
}

/** The lowest generation of a key that values may be sealed with. */
export function oldestGeneration({ generation, former }: Keys["sealing"]): number {
  return former?.generation ?? generation;
}

/** Undefined until the cluster replaces a key. */
export function keyOrders(keys: Keys, joinedAtMs: number): KeyOrders | undefined {
  if (keys === FIRST_KEYS) return undefined;
  const { generation, atMs } = keys.adminToken;
  const sealing = oldestGeneration(keys.sealing);
  return { sealing, adminToken: generation, isNewcomer: joinedAtMs > atMs };
}

/** Returns the command with each of its sealed values passed through `change`. */
export function mapSealed<C extends Command>(command: C, change: (sealed: string) => string): C {
  const each: Command = command;
  if (each.kind === "secret-put" || each.kind === "secret-restore")
    return { ...command, data: change(each.data) };
  if (each.kind === "service-put" && each.login !== undefined)
    return { ...command, login: { ...each.login, data: change(each.login.data) } };
  if (each.kind === "backup-target-put" && each.sealed !== undefined)
    return { ...command, sealed: change(each.sealed) };
  if (!("contents" in each) || !each.contents) return command;
  const contents = each.contents.map(({ kind, name, data }) => ({
    kind,
    name,
    data: kind === "secret" ? change(data) : data,
  }));
  return { ...command, contents };
}

export function sealedIn(command: Command): readonly string[] {
  const found: string[] = [];
  mapSealed(command, (sealed) => {
    found.push(sealed);
    return sealed;
  });
  return found;
}
