import { isolationOf } from "../../state/data/clones.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { INGRESS_SETTINGS } from "../../state/names.ts";
import type { isolationSchema } from "../../state/schemas/data/clone.ts";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { ingressSettingsSchema } from "../../state/schemas/ingress/ingress.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import type { Client } from "../client/client.ts";
import { note } from "../output/output.ts";

/* What `orch cluster restore --isolated` changes, so that it leaves the real world alone. */

/** A clone comes back as one. In a trial, no job is allowed anything. */
export function restoredIsolation(
  saved: ClusterState,
  job: string,
  isTrial = false,
): { readonly isolation?: DataOf<typeof isolationSchema> } {
  const clone = isolationOf(saved, job);
  if (clone === undefined && !isTrial) return {};
  const { of = job, without = [], domain = null, allowed = [] } = clone ?? {};
  const purpose = clone?.purpose === "clone" ? "clone" : "trial";
  return { isolation: { of, purpose, without, domain, allowed: isTrial ? [] : allowed } };
}

/** An order for a certificate would use up the real domain's quota, or write to its DNS. */
export function trialConfig(name: string, data: string): string {
  if (name !== INGRESS_SETTINGS) return data;
  const text = Buffer.from(data, "base64url").toString();
  const settings = ingressSettingsSchema.parse(JSON.parse(text));
  if (settings.authority.kind !== "acme") return data;
  const changed = { ...settings, authority: { kind: "none" } };
  return Buffer.from(JSON.stringify(changed)).toString("base64url");
}

/** A cluster is for a trial or for real jobs, because they would share ingress and backups. */
export async function requireOneKind(client: Client, isTrial: boolean): Promise<void> {
  const jobs = await client.get("/v1/jobs");
  if (!isTrial) {
    if (!jobs.some(({ isolation }) => isolation?.purpose === "trial")) return;
    const hint = "Repeat the command with --isolated, or use a new cluster.";
    throw new OrchError(fault("conflict", "This cluster has the trial of a restore", hint));
  }
  const real = jobs.filter((job) => !job.isolation && !job.oneOff);
  if (real.length === 0) return;
  const message = `This cluster runs ${listInWords(real.map(({ name }) => name))}, so it is none for a trial`;
  const hint =
    "Use a new cluster. To try one job here, run `orch job clone` or `orch backup verify`.";
  throw new OrchError(fault("conflict", message, hint));
}

export async function noteTrial(client: Client): Promise<void> {
  note(
    "This is a trial. Its jobs have no connections to the outside and no schedules. The cluster makes no backups, sends no notifications and orders no certificates.",
  );
  for (const { name, services } of await client.get("/v1/jobs")) {
    const stopped = services.filter(
      ({ desired, replicas, schedule }) => desired === 0 && replicas > 0 && !schedule,
    );
    if (stopped.length > 0)
      note(
        `Warning: the trial does not run ${listInWords(stopped.map((each) => `${name}.${each.name}`))}. \`orch start\` says why if that cannot be isolated.`,
      );
  }
}
