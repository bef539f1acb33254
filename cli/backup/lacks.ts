import { MAX_BLOBS } from "../../contract/artifacts.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { imageKeyOf, isPulled } from "../../state/services/image.ts";
import type { JobSpec } from "../../state/spec.ts";
import { dataNames } from "../../state/tasks/volume.ts";
import type { Client } from "../client/client.ts";
import type { CommandContext } from "../context.ts";
import { waitForJob } from "../wait/job.ts";

/* What the jobs of a backup file need, and the file does not have. */

const START_MS = 60_000;

/** Names by the keys of their artifacts. */
type Named = ReadonlyMap<string, string>;

function imagesOf({ services }: Pick<JobSpec, "services">): Named {
  return new Map(
    services.flatMap((service) => {
      const key = isPulled(service) ? null : imageKeyOf(service);
      return key === null ? [] : [[key, service.image ?? key] as const];
    }),
  );
}

function foldersOf({ services }: JobSpec): Named {
  return new Map(
    services.flatMap(({ folders = [] }) => folders).map(({ content, source }) => [content, source]),
  );
}

function phrases(groups: Readonly<Record<string, readonly string[]>>): readonly string[] {
  return Object.entries(groups).flatMap(([what, names]) =>
    names.length === 0 ? [] : `${what} ${someInWords([...new Set(names)])}`,
  );
}

export function lackNotes(state: ClusterState): readonly string[] {
  const jobs = [...state.jobs.values()].map(({ spec }) => spec);
  const lines = phrases({
    "the data of": [...state.volumes.values()].flatMap(({ name, isUsed }) => (isUsed ? name : [])),
    "the built or sent images": jobs
      .flatMap(({ services }) => services)
      .flatMap((service) => Array.from(imagesOf({ services: [service] }).values())),
    "the large folders of": jobs.flatMap((job) => (foldersOf(job).size > 0 ? job.name : [])),
    "the first content for the folders of": jobs.flatMap(({ name, services }) =>
      services.some(({ seeds }) => seeds) ? name : [],
    ),
  }).map((phrase) => `It does not have ${phrase}.`);
  return lines.length === 0
    ? []
    : [...lines, "`orch backup add` sets up backups that have all of this."];
}

async function unheld(client: Client, named: Named): Promise<readonly string[]> {
  if (named.size === 0) return [];
  const asked = { keys: [...named.keys()].slice(0, MAX_BLOBS), blobs: [] };
  const { manifests } = await client.ask("/v1/artifacts/find", { body: asked });
  return asked.keys.flatMap((key) =>
    manifests.some((each) => each.key === key) ? [] : (named.get(key) ?? []),
  );
}

/** Throws OrchError `cannot-place` if a job of the backup waits for something that no node has. */
export async function requireStartable(
  { client, json, quiet, timeoutMs }: CommandContext,
  saved: ClusterState,
): Promise<void> {
  const volumes = saved.volumes.size === 0 ? [] : await client.get("/v1/volumes");
  const gone = volumes.filter(({ nodeStatus, isMissing }) => nodeStatus === "removed" || isMissing);
  const lines: string[] = [];
  for (const { name, spec: old } of saved.jobs.values()) {
    if (gone.length + imagesOf(old).size + foldersOf(old).size === 0) continue;
    const job = await client.find("/v1/jobs/{name}/spec", { name });
    if (job === null) continue;
    const running = new Set(job.services.flatMap((each) => (each.desired === 0 ? [] : each.name)));
    const spec = {
      ...job.spec,
      services: job.spec.services.filter((each) => running.has(each.name)),
    };
    const data = [...dataNames(spec)].filter((own) => gone.some((each) => each.name === own));
    const [folders, images] = [
      await unheld(client, foldersOf(spec)),
      await unheld(client, imagesOf(spec)),
    ];
    if (data.length + folders.length === 0) {
      // An engine may still have the images, so only a start shows whether they are missing.
      const wait = {
        name,
        timeoutMs: timeoutMs ?? START_MS,
        progress: !json && !quiet,
        signal: null,
      };
      if (images.length === 0 || (await waitForJob(client, wait).catch(() => null)) !== null)
        continue;
    }
    for (const phrase of phrases({
      "the data of": data,
      "the folders": folders,
      "the images": images,
    }))
      lines.push(`${name} lacks ${phrase}`);
  }
  if (lines.length === 0) return;
  const message = ["The file was restored, but not all of its jobs can start", ...lines].join(
    "\n  ",
  );
  const hint =
    "`orch run` sends images and folders again. Data comes back when its machine joins, or with `orch volume restore`. `orch volume forget` gives it up.";
  throw new OrchError(fault("cannot-place", message, hint));
}
