import { randomBytes } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { readFileText, replaceFile, syncFolder } from "../../../io/files.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { KEY_BYTES, seal } from "../../../runtime/local/sealing.ts";
import { keyIdOf } from "../../../state/keys.ts";
import { SEALING_KEY_FILE } from "../../storage/layout.ts";

export interface Key {
  readonly bytes: Uint8Array;
  /** See `keyIdOf`. */
  readonly id: string;
  /** Which request for a new key it answers. 0 if a cluster was founded or recovered with it. */
  readonly generation: number;
}

export function newKey(generation: number): Key {
  return keyOf(randomBytes(KEY_BYTES), generation);
}

function keyOf(bytes: Uint8Array, generation: number): Key {
  return { bytes, id: keyIdOf(seal(bytes, "", new Uint8Array())), generation };
}

/**
 * The key with which the cluster's secrets are sealed. Every log holder has it in a file of its
 * data folder. While the key is replaced, the file has a line for the old key and one for the new.
 * Each change resolves when it is on the disk.
 */
export class SealingKey {
  readonly #folder: string;
  #keys: readonly Key[];
  /** Settles when the last change has ended. */
  #changed: Promise<unknown> = Promise.resolve();

  /** Reads the keys from the data folder, if the folder has any. */
  constructor(folder: string) {
    this.#folder = folder;
    this.#keys = read(join(folder, SEALING_KEY_FILE));
  }

  get all(): readonly Key[] {
    return this.#keys;
  }

  /** The id null finds the key with which the cluster was founded or recovered. */
  find(id: string | null): Key | undefined {
    return this.#keys.find((key) => (id === null ? key.generation === 0 : key.id === id));
  }

  /** Creates a first key, for a cluster that is founded, recovered or migrated from format 1. */
  create(): Promise<void> {
    return this.#change((keys) => [newKey(0), ...keys]);
  }

  add(others: readonly Key[]): Promise<void> {
    const isNew = ({ id }: Key): boolean => this.find(id) === undefined;
    return this.#change((keys) => [...keys, ...others.filter(isNew)]);
  }

  /** Deletes these keys, by default all. */
  forget(isChosen: (key: Key) => boolean = () => true): Promise<void> {
    return this.#change((keys) => keys.filter((key) => !isChosen(key)));
  }

  /** `change` either adds or removes keys. */
  #change(change: (keys: readonly Key[]) => readonly Key[]): Promise<void> {
    const done = this.#changed.then(async () => {
      const [keys, path] = [change(this.#keys), join(this.#folder, SEALING_KEY_FILE)];
      if (keys.length === this.#keys.length) return;
      await (keys.length === 0 ? rm(path, { force: true }) : replaceFile(path, textOf(keys)));
      await syncFolder(this.#folder);
      this.#keys = keys;
    });
    this.#changed = done.catch(() => {});
    return done;
  }
}

/** What one log holder sends to another. Releases know only the plain bytes of a first key. */
export function encodeKeys(keys: readonly Key[]): Uint8Array {
  const [first] = keys;
  return keys.length === 1 && first?.generation === 0 ? first.bytes : Buffer.from(textOf(keys));
}

/** Returns null if the bytes are not those of `encodeKeys`. */
export function decodeKeys(bytes: Uint8Array): readonly Key[] | null {
  return bytes.length === KEY_BYTES ? [keyOf(bytes, 0)] : parse(Buffer.from(bytes).toString());
}

function textOf(keys: readonly Key[]): string {
  const lineOf = ({ bytes, generation }: Key): string =>
    `${Buffer.from(bytes).toString("base64url")}${generation === 0 ? "" : ` ${generation}`}\n`;
  return keys.map(lineOf).join("");
}

function parse(text: string): readonly Key[] | null {
  const keys: Key[] = [];
  for (const line of text.trim().split("\n")) {
    const [, key, generation = "0"] = /^([\w-]{43})(?: (\d{1,15}))?$/.exec(line.trim()) ?? [];
    if (key === undefined) return null;
    keys.push(keyOf(Buffer.from(key, "base64url"), Number(generation)));
  }
  return keys;
}

function read(path: string): readonly Key[] {
  const text = readFileText(path);
  const keys = text === null ? [] : parse(text);
  if (keys !== null) return keys;
  const hint =
    "Copy the file from another node that holds the log. Or delete it: the node then gets the key from the others.";
  throw new OrchError(fault("data-damaged", `${path} does not hold a key`, hint, { file: path }));
}
