import type { z } from "zod";
import { OrchError, orNull } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import { decodeText } from "../../../lib/typed-text.ts";
import type { Failover, IngressSettings } from "../../../state/ingress/routes.ts";
import { INGRESS_FAILOVER, INGRESS_PREFIX, INGRESS_SETTINGS } from "../../../state/names.ts";
import { failoverSchema, ingressSettingsSchema } from "../../../state/schemas/ingress/ingress.ts";
import type { Config } from "../../../state/configs/config.ts";
import type { UserCommand } from "../../core/request.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Vault } from "../secrets/vault.ts";

/*
 * The ingress keeps its settings in a config, and all else in secrets. So they are replicated,
 * sealed and backed up like those of users. No job can mount them, because of their colons.
 */

const WRITE_MS = 10_000;

/** A kind of record. Each record is the secret `ingress:<name>:<id>`, whose content is JSON. */
export interface RecordKind<Value> {
  readonly name: string;
  readonly schema: z.ZodType<Value>;
}

export interface Stored<Value> {
  readonly value: Value;
  /** It rises with each write, even if the record was removed in between. */
  readonly version: number;
}

export function recordName({ name }: Pick<RecordKind<unknown>, "name">, id: string): string {
  return `${INGRESS_PREFIX}${name}:${id}`;
}

/** Reads the records in a log holder's own state, and writes them through the manager. */
export class IngressRecords {
  readonly #local: Pick<LocalNode, "node" | "request">;
  readonly #vault: Pick<Vault, "open" | "seal">;
  readonly #parsed: WeakMap<Config, unknown> = new WeakMap();

  constructor(local: Pick<LocalNode, "node" | "request">, vault: Pick<Vault, "open" | "seal">) {
    this.#local = local;
    this.#vault = vault;
  }

  /** Null if the ingress was never enabled. */
  settings(): IngressSettings | null {
    return this.#config(INGRESS_SETTINGS, ingressSettingsSchema)?.value ?? null;
  }

  /** Null if the ingress never had an address or a hook. */
  failover(): (Failover & { readonly version: number }) | null {
    const stored = this.#config(INGRESS_FAILOVER, failoverSchema);
    return stored && { ...stored.value, version: stored.version };
  }

  #config<Value>(name: string, schema: z.ZodType<Value>): Stored<Value> | null {
    const config = this.#local.node.replica.state.configs.get(name);
    if (config === undefined) return null;
    const value = this.#parse(config, schema, () => Buffer.from(config.data, "base64url"));
    return value === null ? null : { value, version: config.version };
  }

  /**
   * Null if there is no such record, or its content is damaged. The value is the same object as
   * long as the record stays. Throws OrchError `key-missing`.
   */
  get<Value>(kind: RecordKind<Value>, id: string): Stored<Value> | null {
    const secret = this.#local.node.replica.state.secrets.get(recordName(kind, id));
    if (secret === undefined) return null;
    const value = this.#parse(secret, kind.schema, () =>
      this.#vault.open(secret.name, secret.data),
    );
    return value === null ? null : { value, version: secret.version };
  }

  /** Opens a secret of a user. `key` is its `configKey`. Throws OrchError `key-missing`. */
  open(key: string, data: string): Uint8Array {
    return this.#vault.open(key, data);
  }

  /** The content of a user's secret, or null if there is none. Throws OrchError `key-missing`. */
  secretText(name: string): string | null {
    const secret = this.#local.node.replica.state.secrets.get(name);
    return secret ? decodeText(this.#vault.open(name, secret.data)) : null;
  }

  /** All records of a kind, by their ids. */
  all<Value>(kind: RecordKind<Value>): ReadonlyMap<string, Stored<Value>> {
    const prefix = recordName(kind, "");
    const found = new Map<string, Stored<Value>>();
    for (const name of this.#local.node.replica.state.secrets.keys()) {
      const stored = name.startsWith(prefix) ? this.get(kind, name.slice(prefix.length)) : null;
      if (stored !== null) found.set(name.slice(prefix.length), stored);
    }
    return found;
  }

  /**
   * Replaces the record `before`, which `get` has returned. The value null removes it. Throws
   * OrchError, with `version-mismatch` if someone else has written the record since.
   */
  async put<Value>(
    kind: RecordKind<Value>,
    id: string,
    value: Value | null,
    before: Stored<Value> | null,
  ): Promise<void> {
    const name = recordName(kind, id);
    const present = this.#local.node.replica.state.secrets.get(name);
    const isDamaged = present !== undefined && this.get(kind, id) === null;
    const ifVersion = before?.version ?? (isDamaged ? present.version : 0);
    if (value === null) return this.write({ kind: "secret-remove", name, ifVersion });
    const data = await this.#vault.seal(name, Buffer.from(JSON.stringify(value)));
    return this.write({ kind: "secret-put", name, data, ifVersion });
  }

  /** Throws OrchError. */
  async write(command: UserCommand): Promise<void> {
    const request = { kind: "write", key: crypto.randomUUID(), command } as const;
    const response = await this.#local.request(request, WRITE_MS);
    if (response.kind === "refused") throw new OrchError(response.fault);
  }

  #parse<Value>(row: Config, schema: z.ZodType<Value>, content: () => Uint8Array): Value | null {
    if (!this.#parsed.has(row)) {
      const text = Buffer.from(content()).toString();
      this.#parsed.set(row, schema.safeParse(jsonOrNull(text)).data ?? null);
    }
    // oxlint-disable-next-line no-unsafe-type-assertion -- the name of a row decides its schema
    return this.#parsed.get(row) as Value | null;
  }
}

function jsonOrNull(text: string): unknown {
  return orNull(() => parseJson(text));
}
