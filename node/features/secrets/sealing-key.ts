import { randomBytes } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { readFileText, replaceFile, syncFolder } from "../../../io/files.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { KEY_BYTES } from "../../../runtime/local/sealing.ts";
import { SEALING_KEY_FILE } from "../../storage/layout.ts";

/**
 * The key with which the cluster's secrets are sealed. Every log holder has it in a file of its
 * data folder.
 */
export class SealingKey {
  readonly #folder: string;
  #bytes: Uint8Array | null;

  /** Reads the key from the data folder, if the folder has one. */
  constructor(folder: string) {
    this.#folder = folder;
    this.#bytes = read(join(folder, SEALING_KEY_FILE));
  }

  /** Null if the node does not have the key. */
  get bytes(): Uint8Array | null {
    return this.#bytes;
  }

  /** Creates a key. Only a node that founds or recovers a cluster may do this. */
  async create(): Promise<void> {
    await this.keep(randomBytes(KEY_BYTES));
  }

  async forget(): Promise<void> {
    await rm(join(this.#folder, SEALING_KEY_FILE), { force: true });
    this.#bytes = null;
  }

  /** Resolves when the key is on the disk. */
  async keep(bytes: Uint8Array): Promise<void> {
    await replaceFile(
      join(this.#folder, SEALING_KEY_FILE),
      `${Buffer.from(bytes).toString("base64url")}\n`,
    );
    await syncFolder(this.#folder);
    this.#bytes = bytes;
  }
}

function read(path: string): Uint8Array | null {
  const text = readFileText(path)?.trim();
  if (text === undefined) return null;
  const bytes = new Uint8Array(Buffer.from(text, "base64url"));
  if (bytes.length === KEY_BYTES) return bytes;
  const hint =
    "Copy the file from another node that holds the log. Or delete it: the node then gets the key from the others.";
  throw new OrchError(fault("data-damaged", `${path} does not hold a key`, hint, { file: path }));
}
