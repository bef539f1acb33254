import { createHash } from "node:crypto";
import { z } from "zod";
import { faultOf } from "../../../../lib/errors.ts";
import { dataOf } from "../../../../state/apply/configs/pins.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { outgoingGuards } from "../../../../state/ingress/guards.ts";
import {
  type BadLogins,
  BCRYPT_HASH,
  BCRYPT_USER,
  bcryptWork,
  LESS_BCRYPT,
  type Login,
  MAX_BCRYPT_COST,
  MAX_BCRYPT_WORK,
  parseLogins,
} from "../../../../state/ingress/logins.ts";
import { isGuarded, type Route } from "../../../../state/ingress/routes.ts";
import type { DataOf } from "../../../../state/schemas/data-of.ts";
import { routeSchema } from "../../../../state/schemas/ingress/ingress.ts";
import { configKey } from "../../../../state/configs/config.ts";
import { storedLogins } from "./stored-logins.ts";

const idSchema = z.string().regex(/^[0-9a-f]{16}$/);

/** What the guards need besides the rows. Only nodes that run a proxy get it. */
export const guardsSchema = z.object({
  /** All guarded routes, also those of stopped services, which have no rows. */
  routes: z.array(z.object({ domain: routeSchema.shape.domain, path: routeSchema.shape.path })),
  secrets: z.array(
    z.object({
      /** See `secretId`. */
      id: idSchema,
      /** It differs for each version of each secret, and says nothing about the content. */
      stamp: idSchema,
      /** See `loginDigest`. */
      digests: z.array(z.string().regex(/^[0-9A-F]{64}$/)),
      bcrypt: z.array(z.tuple([z.string().regex(BCRYPT_USER), z.string().regex(BCRYPT_HASH)])),
    }),
  ),
});
export interface Guards extends DataOf<typeof guardsSchema> {}

export interface GuardOffer {
  readonly guards: Guards;
  /** Why a secret is not among them, by its id. */
  readonly unusable: readonly (readonly [string, BadLogins])[];
}

type Password = NonNullable<Route["password"]>;
/** Opens a secret by its `configKey`. Throws OrchError. */
type Open = (key: string, data: string) => Uint8Array;
/** `index` is that of the secret's last change. */
type ReadSecret = Guards["secrets"][number] & { readonly index: number };

const OVER_BUDGET: BadLogins = {
  message: `has bcrypt hashes beyond the cluster's limit, which is ${MAX_BCRYPT_WORK.cluster} of cost ${MAX_BCRYPT_COST}`,
  hint: LESS_BCRYPT,
};

export function shortDigest(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 16);
}

/** It stays when the secret changes, so the route never waits for a new version. */
export function secretId(job: string, { external, name }: Password): string {
  return shortDigest(configKey(external ? null : job, name));
}

/** Undefined if no route has a guard. */
export function guardOffer(state: ClusterState, open: Open): GuardOffer | undefined {
  const routes: Pick<Route, "domain" | "path">[] = [];
  const read = new Map<string, ReadSecret | BadLogins>();
  for (const job of state.jobs.values()) {
    const [{ services }, versions] = [job.spec, state.versionsOf(job.name)];
    const present = services.flatMap((service) => service.routes?.filter(isGuarded) ?? []);
    const outgoing = services.flatMap(({ name }) => outgoingGuards(job, name, versions));
    for (const { domain, path, password } of [...present, ...outgoing]) {
      routes.push({ domain, path });
      if (password !== undefined && !read.has(secretId(job.name, password)))
        read.set(secretId(job.name, password), readSecret(state, open, job.name, password));
    }
  }
  if (routes.length === 0) return undefined;
  const unusable = [...read].flatMap(([id, each]) => ("id" in each ? [] : [[id, each] as const]));
  const usable = [...read.values()].filter((each) => "id" in each);
  const secrets: Guards["secrets"][number][] = [];
  let left: number = MAX_BCRYPT_WORK.cluster;
  // The oldest come first, so a change of one secret closes no route of another.
  for (const { index: _index, ...secret } of usable.toSorted((a, b) => a.index - b.index)) {
    const work = bcryptWork(secret.bcrypt.map(([, hash]) => hash));
    if (work > left) unusable.push([secret.id, OVER_BUDGET]);
    else {
      secrets.push(secret);
      left -= work;
    }
  }
  return { guards: { routes, secrets }, unusable };
}

function readSecret(
  state: ClusterState,
  open: Open,
  job: string,
  password: Password,
): ReadSecret | BadLogins {
  const key = configKey(password.external ? null : job, password.name);
  const secret = state.secrets.get(key);
  // `orch secret set` must lock a user out at once, and no rollback may let that user in again.
  const version = password.external ? (secret?.version ?? 0) : password.version;
  const data = secret === undefined ? null : dataOf(secret, version);
  if (secret === undefined || data === null)
    return { message: "does not exist", hint: "Set it, and run the job again." };
  let logins: ReturnType<typeof parseLogins>;
  try {
    logins = parseLogins(storedLogins(open(key, data), secret));
  } catch (error) {
    const { message, hint } = faultOf(error);
    return { message: `cannot be read: ${message}`, hint };
  }
  if ("message" in logins) return logins;
  const stamp = shortDigest(`${key} ${version}`);
  return {
    id: secretId(job, password),
    index: secret?.modifiedIndex ?? 0,
    stamp,
    digests: logins.flatMap((login) => (login.kind === "bcrypt" ? [] : loginDigest(stamp, login))),
    bcrypt: logins.flatMap(({ kind, user, value }) => (kind === "bcrypt" ? [[user, value]] : [])),
  };
}

/** HAProxy computes the same from a request (route-rules.ts). */
function loginDigest(stamp: string, { user, kind, value }: Login): string {
  const sha1 = kind === "sha1" ? value : createHash("sha1").update(value).digest("base64");
  return createHash("sha256").update(`${stamp}:${user}:${sha1}`).digest("hex").toUpperCase();
}
