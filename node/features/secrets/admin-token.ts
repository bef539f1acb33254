import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { readFileText, replaceFile } from "../../../io/files.ts";
import type { KeyOrders } from "../../../state/keys.ts";

const TOKEN_FILE = "admin.token";
/** Other programs read the token's file as a whole, so the number has a file of its own. */
const GENERATION_FILE = "admin.token.generation";
const TOKEN_BYTES = 32;

/** The node's own token for the API over TCP, in a file that only its owner may read. */
export class AdminToken {
  readonly #folder: string;
  readonly #clusterId: string;
  /** Whether this process has created the first token of the folder. */
  readonly #isNew: boolean;
  #value: string;
  #generation: number;
  #replaced = new AbortController();

  private constructor(folder: string, clusterId: string, value: string, isNew: boolean) {
    this.#folder = folder;
    this.#value = value;
    this.#clusterId = clusterId;
    this.#isNew = isNew;
    const [generation, of] = (readFileText(join(folder, GENERATION_FILE)) ?? "").trim().split(" ");
    // A folder can pass to another cluster, which counts anew.
    this.#generation = of === clusterId ? Number(generation) || 0 : 0;
  }

  /** Reads the token of a data folder, or creates it. */
  static async open(folder: string, clusterId: string): Promise<AdminToken> {
    const known = readFileText(join(folder, TOKEN_FILE))?.trim() ?? "";
    const isNew = known === "";
    return new AdminToken(folder, clusterId, isNew ? await create(folder) : known, isNew);
  }

  get value(): string {
    return this.#value;
  }

  /** Aborts when the present `value` stops working. */
  get replaced(): AbortSignal {
    return this.#replaced.signal;
  }

  /** The last request for new tokens that this node has carried out. */
  get generation(): number {
    return this.#generation;
  }

  /** Replaces the token if the cluster has asked for that. Calls must not overlap. */
  async follow({ adminToken: wanted, isNewcomer }: KeyOrders): Promise<void> {
    if (wanted <= this.#generation) return;
    if (!isNewcomer || !this.#isNew) {
      const old = this.#replaced;
      // The old token stops working first, so that a full disk does not keep it alive.
      [this.#value, this.#replaced] = [newToken(), new AbortController()];
      old.abort();
      await store(this.#folder, this.#value);
    }
    const text = `${wanted} ${this.#clusterId}\n`;
    await replaceFile(join(this.#folder, GENERATION_FILE), text, { sync: "folder" });
    this.#generation = wanted;
  }
}

function newToken(): string {
  return randomBytes(TOKEN_BYTES).toString("base64url");
}

async function create(folder: string): Promise<string> {
  const token = newToken();
  await store(folder, token);
  return token;
}

function store(folder: string, token: string): Promise<void> {
  return replaceFile(join(folder, TOKEN_FILE), `${token}\n`, { sync: "folder" });
}
