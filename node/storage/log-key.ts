import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";
import { join } from "node:path";
import { readFileText, replaceFile } from "../../io/files.ts";
import { present } from "../../lib/assert.ts";
import { damaged, unwritable } from "./errors.ts";
import { LOG_KEY_FILE } from "./layout.ts";
import { Damage } from "./records.ts";

const CIPHER = "aes-256-gcm";
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** How much longer a content is when it is sealed. */
export const SEAL_BYTES: number = NONCE_BYTES + TAG_BYTES;

/**
 * The key that seals the log's records and the chunks of its snapshots (decision 0150). It belongs
 * to one log, and never leaves the node. A sealed content is a nonce, the ciphertext and a tag.
 */
export class LogKey {
  readonly #folder: string;
  #bytes: Buffer | null;

  /** Reads the key of a data folder, if it has one. Throws OrchError. */
  constructor(folder: string) {
    const text = readFileText(join(folder, LOG_KEY_FILE));
    this.#folder = folder;
    this.#bytes = text === null ? null : Buffer.from(text.trim(), "base64url");
    if (this.#bytes !== null && this.#bytes.length !== KEY_BYTES)
      throw damaged(folder, `${LOG_KEY_FILE} does not hold a key`);
  }

  /** Everything that is written while the key exists must be sealed. */
  get exists(): boolean {
    return this.#bytes !== null;
  }

  /** Creates the key durably. Rejects with OrchError data-unwritable. */
  async create(): Promise<void> {
    const bytes = randomBytes(KEY_BYTES);
    const path = join(this.#folder, LOG_KEY_FILE);
    await replaceFile(path, `${bytes.toString("base64url")}\n`, { sync: "folder" }).catch(
      (error: unknown) => {
        throw unwritable(this.#folder, `cannot write ${LOG_KEY_FILE}`, error);
      },
    );
    this.#bytes = bytes;
  }

  /** Returns the sealed content in parts, so that the caller copies it only once. */
  seal(content: Uint8Array): readonly Buffer[] {
    // A counter would repeat after a torn write, and in a copy of the folder.
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, present(this.#bytes, "the log has a key"), nonce);
    return [nonce, cipher.update(content), cipher.final(), cipher.getAuthTag()];
  }

  /** Throws Damage with a message that begins with `what`. */
  open(what: string, sealed: Buffer): Buffer {
    if (this.#bytes === null) throw new Damage(`${what} is sealed, but ${LOG_KEY_FILE} is missing`);
    try {
      const cipher = createDecipheriv(CIPHER, this.#bytes, sealed.subarray(0, NONCE_BYTES));
      cipher.setAuthTag(sealed.subarray(-TAG_BYTES));
      const content = cipher.update(sealed.subarray(NONCE_BYTES, -TAG_BYTES));
      cipher.final();
      return content;
    } catch (error) {
      throw new Damage(`${what} was changed, or ${LOG_KEY_FILE} is not its key`, { cause: error });
    }
  }
}
