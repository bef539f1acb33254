import { type Fault, fault } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import { refuseDeploy } from "../../access/deploy.ts";
import { grantFault, SITE_GRANT } from "../../access/grants.ts";
import { homePaths } from "../../jobs/home.ts";
import type { Command, CommandOf, Envelope } from "../../command.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { ServiceSpec } from "../../spec.ts";
import { blank, type Change, type Tables } from "../../tables/tables.ts";
import {
  MAX_TOKENS,
  roleFault,
  type Token,
  tokenIdOf,
  tokenStatus,
  validToken,
  withoutForeignNames,
} from "../../tokens.ts";

/** Who has sent an entry, as events and histories name them. Undefined if no user has. */
export function authorOf(tables: Tables, { token, adminOn }: Envelope): string | undefined {
  if (token !== undefined) return `token ${tables.tokens.rows.get(token)?.name ?? token}`;
  return adminOn === undefined ? undefined : `admin on ${adminOn}`;
}

/**
 * Applies a command if the token with this id may send it. The node that took the request has
 * checked the token too, but it may have been revoked since.
 */
export function withToken(
  tables: Tables,
  id: string,
  command: Command,
  change: Change,
  apply: () => Outcome,
): Outcome {
  const token = validToken(tables.tokens.rows.get(id), dateMsOf(tables));
  if ("code" in token) return refused(token);
  const refusal = refuseCommand(tables, token, command);
  const run = token.grants.includes(SITE_GRANT)
    ? () => withConfinement(tables, command, change, apply)
    : apply;
  const outcome = refusal === null ? run() : refused(refusal);
  if (outcome.kind === "done") return outcome;
  return refused(withoutForeignNames(token, outcome.fault, tables.jobs.rows));
}

/** Confines a job if the command gives it a new path in its home. See state/jobs/home.ts. */
function withConfinement(
  tables: Tables,
  command: Command,
  change: Change,
  apply: () => Outcome,
): Outcome {
  const name = "spec" in command ? command.spec.name : "job" in command ? command.job : "";
  const pathsOf = (services: readonly ServiceSpec[] = []): ReadonlySet<string> =>
    new Set(services.flatMap((service) => homePaths(name, service)));
  const before = pathsOf(tables.jobs.rows.get(name)?.spec.services);
  const outcome = apply();
  const job = tables.jobs.rows.get(name);
  if (outcome.kind === "refused" || job === undefined || job.confinement) return outcome;
  // The version of a snapshot returns only later, with its data.
  const versions = command.kind === "snapshot-restore" ? tables.history.of(name) : [job.spec];
  if (versions.every(({ services }) => pathsOf(services).isSubsetOf(before))) return outcome;
  const confinement = { trusted: [...before] };
  tables.putJob({ ...job, confinement, modifiedIndex: change.index }, change, null, null);
  return outcome;
}

function refuseCommand(tables: Tables, token: Token, command: Command): Fault | null {
  if (token.role === "admin") return null;
  if (command.kind === "token-logout" && command.id === token.id) return null;
  if (token.role === "view") return roleFault(token, "change anything");
  return refuseDeploy(tables, token, command);
}

export function applyTokenCreate(
  tables: Tables,
  command: CommandOf<"token-create">,
  change: Change,
): Outcome {
  const { name, digest, role, jobs, grants, lifetimeMs } = command;
  const [id, dateMs] = [tokenIdOf(digest), dateMsOf(tables)];
  const problem = rightsFault(command, tables.cluster.featureLevel);
  if (problem !== null) return refused(problem);
  const rows = [...tables.tokens.rows.values()];
  const active = rows.filter((row) => tokenStatus(row, dateMs) === "active");
  // The client has made the secret, so the same digest means that it repeats its request.
  if (active.some((row) => row.digest === digest && row.name === name)) return UNCHANGED;
  if (tables.tokens.rows.has(id))
    return refused(fault("conflict", "Another token has this secret", "Make a new secret."));
  if (active.some((row) => row.name === name)) {
    const hint = `Choose another name, or first run \`orch token revoke ${name}\`.`;
    return refused(fault("conflict", `There is already a token "${name}"`, hint, { token: name }));
  }
  if (rows.length >= MAX_TOKENS) {
    const oldest = rows.find((row) => tokenStatus(row, dateMs) !== "active");
    if (oldest === undefined) {
      const message = `A cluster has at most ${MAX_TOKENS} active tokens`;
      return refused(fault("too-large", message, "Revoke one with `orch token revoke`."));
    }
    tables.tokens.remove(oldest.id);
  }
  tables.tokens.put({
    id,
    name,
    digest,
    role,
    jobs,
    grants,
    createdBy: change.by ?? "admin",
    createdDateMs: dateMs,
    expiryDateMs: lifetimeMs === null ? null : dateMs + lifetimeMs,
    revokedIndex: null,
  });
  const message = `token ${name} was created with the role ${role}`;
  change.events.push({ ...blank(change, "cluster"), message });
  return CHANGED;
}

function rightsFault(
  { role, jobs, grants }: CommandOf<"token-create">,
  level: number,
): Fault | null {
  if (role === "deploy" && jobs.length === 0) {
    const hint = "Name them with --job, such as `--job shop` or `--job 'shop-*'`.";
    return fault("invalid", "A token with the role deploy needs its jobs", hint);
  }
  if (role === "admin" && jobs.length > 0) {
    const hint = "Leave out --job, or use the role deploy.";
    return fault("invalid", "A token with the role admin cannot be limited to jobs", hint);
  }
  if (role !== "deploy" && grants.length > 0)
    return fault("invalid", "Only a token with the role deploy can have grants", "Leave them out.");
  return grants.map((each) => grantFault(each, level)).find((problem) => problem !== null) ?? null;
}

/** Also revokes expired tokens of the name, because a wrong date could bring them back. */
export function applyTokenRevoke(
  tables: Tables,
  { name }: CommandOf<"token-revoke">,
  change: Change,
): Outcome {
  const rows = [...tables.tokens.rows.values()];
  if (!rows.some((row) => row.name === name)) {
    const hint = didYouMean(name, new Set(rows.map((row) => row.name)), "orch token ls");
    return refused(fault("not-found", `There is no token "${name}"`, hint, { token: name }));
  }
  const open = rows.filter((row) => row.name === name && row.revokedIndex === null);
  if (open.length === 0) return UNCHANGED;
  for (const row of open) tables.tokens.put({ ...row, revokedIndex: change.index });
  change.events.push({ ...blank(change, "cluster"), message: `token ${name} was revoked` });
  return CHANGED;
}

/** A login lasts a day, and only the token's holder can begin the logins that push one out. */
const MAX_ENDED_LOGINS = 100;

/** Ends a login to the published page, on all nodes and for every copy of its cookie. */
export function applyTokenLogout(
  tables: Tables,
  { id, login }: CommandOf<"token-logout">,
): Outcome {
  const token = tables.tokens.rows.get(id);
  if (token === undefined || token.endedLogins?.includes(login)) return UNCHANGED;
  const endedLogins = [...(token.endedLogins ?? []), login].slice(-MAX_ENDED_LOGINS);
  tables.tokens.put({ ...token, endedLogins });
  return CHANGED;
}

function dateMsOf({ cluster }: Tables): number {
  return cluster.timeMs + cluster.dateOffsetMs;
}
