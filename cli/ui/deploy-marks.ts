import type { VersionView } from "../../contract/jobs/history.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { Mark } from "../../contract/page.ts";
import type { Client } from "../client/client.ts";

const READ_MS = 4_000;
/** A plot of machines marks only so many jobs: those that have changed last. */
const MAX_JOBS = 20;
/** A version names only so many of the services that it has changed. */
const MAX_NAMED = 20;

type Job = Pick<JobView, "name" | "version" | "updatedAt">;
export type Deployed = Mark & Pick<VersionView, "changed">;

/** Finds the deployments in the versions of jobs. It reads a job again only after a change. */
export class DeployMarks {
  readonly #client: Pick<Client, "get">;
  #known = new Map<string, readonly Deployed[]>();

  constructor(client: Pick<Client, "get">) {
    this.#client = client;
  }

  /** The oldest comes first. Leaves out the jobs that cannot be read. */
  async since(jobs: readonly Job[], fromMs: number): Promise<readonly Deployed[]> {
    const recent = jobs
      .filter(({ updatedAt }) => Date.parse(updatedAt) >= fromMs)
      .toSorted((a, b) => b.updatedAt.localeCompare(a.updatedAt))
      .slice(0, MAX_JOBS);
    const read = recent.map(async ({ name, version, updatedAt }) => {
      const key = `${name} ${version} ${updatedAt}`;
      const marks = this.#known.get(key) ?? (await this.#read(name));
      return marks === null ? [] : [[key, marks] as const];
    });
    this.#known = new Map((await Promise.all(read)).flat());
    const all = [...this.#known.values()].flat();
    return all.filter(({ atMs }) => atMs >= fromMs).toSorted((a, b) => a.atMs - b.atMs);
  }

  /** A log holder can still answer when no manager does. */
  async #read(job: string): Promise<readonly Deployed[] | null> {
    const versions = await this.#client
      .get("/v1/jobs/{name}/history", { name: job }, READ_MS)
      .catch(() =>
        this.#client.get("/v1/jobs/{name}/history", { name: job, consistency: "stale" }, READ_MS),
      )
      .catch(() => null);
    const marks = versions?.map(({ version, cause, changed, createdAt }) => ({
      atMs: Date.parse(createdAt),
      job,
      version,
      cause,
      changed,
    }));
    return marks ?? null;
  }
}

/** Whether the deployment has changed this `<job>.<service>`. */
export function touches({ job, changed }: Deployed, service: string): boolean {
  if (!service.startsWith(`${job}.`)) return false;
  return changed.length >= MAX_NAMED || changed.includes(service.slice(job.length + 1));
}
