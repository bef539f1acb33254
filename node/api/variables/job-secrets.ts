import { z } from "zod";
import { EMPTY_STORE, inEffect, merged, type Store, storeSchema } from "./store.ts";
import { keptSchema, sourceSchema, type VariablesView } from "../../../contract/jobs/variables.ts";
import { parseJson } from "../../../lib/json.ts";
import { revisionOf } from "../../../state/jobs/variables.ts";
import { type JobSecret, jobSecretName } from "../../../state/names.ts";
import { type SealedView, sealedViewsSchema } from "../../../contract/jobs/job-secrets.ts";
import type { Backend } from "../backend.ts";
import type { Cluster, ClusterReply } from "../call.ts";

export const storedSourceSchema = z.object({
  source: sourceSchema,
  /** The cluster's variables with which it was last deployed. */
  kept: keptSchema,
  /** Whether a token with the role `deploy` has sent it. */
  isOfToken: z.boolean(),
});

/** The secrets that orch keeps for a job, as one request has read them. */
export class JobSecrets {
  readonly #job: string;
  readonly #sealed: z.infer<typeof sealedViewsSchema>;
  readonly #cluster: Cluster;
  readonly #backend: Pick<Backend, "unseal">;

  private constructor(
    job: string,
    body: unknown,
    cluster: Cluster,
    backend: Pick<Backend, "unseal">,
  ) {
    this.#job = job;
    this.#sealed = sealedViewsSchema.parse(body);
    this.#cluster = cluster;
    this.#backend = backend;
  }

  static async read(
    job: string,
    cluster: Cluster,
    backend: Pick<Backend, "unseal">,
  ): Promise<JobSecrets> {
    const { body } = await cluster.read({ kind: "job-secrets", job });
    return new JobSecrets(job, body, cluster, backend);
  }

  sealed(kind: JobSecret): SealedView | undefined {
    return this.#sealed.own.find(({ name }) => name === jobSecretName(kind, this.#job));
  }

  open<Content>(kind: JobSecret, schema: z.ZodType<Content>): Promise<Content | null> {
    return this.#open(this.sealed(kind), schema);
  }

  async #open<Content>(
    secret: SealedView | undefined,
    schema: z.ZodType<Content>,
  ): Promise<Content | null> {
    if (secret === undefined) return null;
    const bytes = await this.#backend.unseal(secret.name, secret.data);
    return schema.parse(parseJson(Buffer.from(bytes).toString()));
  }

  /** Changes with the job's variables, also by a rollback. */
  get tag(): string {
    const secrets = [this.sealed("env"), this.#sealed.inherited];
    return secrets.map((each) => each?.version).join();
  }

  /** A preview has those of all previews, and its own over them. */
  async variables(own?: {
    readonly store: Store;
    readonly revision: number;
  }): Promise<VariablesView> {
    const base = (await this.#open(this.#sealed.inherited, storeSchema)) ?? EMPTY_STORE;
    const { store, revision } = own ?? (await this.store("env"));
    return { ...merged(inEffect(base, 0), inEffect(store, revision)), tag: this.tag };
  }

  async store(kind: "env" | "preview-env"): Promise<{ store: Store; revision: number }> {
    const store = (await this.open(kind, storeSchema)) ?? EMPTY_STORE;
    return { store, revision: revisionOf(this.sealed(kind) ?? {}) };
  }

  /** Null removes the secret. Returns null if it is so already. */
  async put(
    kind: JobSecret,
    content: object | null,
    ifVersion: number | null,
  ): Promise<ClusterReply | null> {
    const name = jobSecretName(kind, this.#job);
    const data = content && (await this.#cluster.seal(name, Buffer.from(JSON.stringify(content))));
    if (ifVersion === null && data === (this.sealed(kind)?.data ?? null)) return null;
    const command =
      data === null
        ? ({ kind: "secret-remove" } as const)
        : ({ kind: "secret-put", data } as const);
    return this.#cluster.write({ ...command, name, ifVersion }, crypto.randomUUID());
  }
}
