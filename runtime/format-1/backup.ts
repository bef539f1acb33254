import { createHash } from "node:crypto";
import { ServiceNumbers } from "../../state/collections/shared-parts.ts";
import { freezeRows } from "../../state/collections/table.ts";
import { BackupReader, WRAPPED_CHUNK } from "../../state/snapshot/backup.ts";
import { sectionTexts, withChecksum } from "../../state/snapshot/snapshot.ts";
import type { ClusterState } from "../../state/cluster.ts";

/*
 * The CLI of data format 1 checks each backup that it stores. It refuses unknown sections, but lets
 * unknown fields through. So it gets the jobs and configs in its own sections, with all of today's
 * fields. The rest is wrapped in chunks without rows, from which a later CLI restores everything.
 */

/** Whether a request for a backup has exactly the form in which that CLI sends it. */
export function isFirstCli(headers: Readonly<Record<string, unknown>>): boolean {
  return "orch-timeout" in headers && !("user-agent" in headers) && !("content-type" in headers);
}

/** Rewrites the lines of a backup for that CLI. Throws what `lines` throws. */
export async function* backupForFirstCli(lines: AsyncIterable<string>): AsyncGenerator<string> {
  const reader = new BackupReader();
  const chunks: string[] = [];
  for await (const line of lines) if (reader.add(line) === null) chunks.push(line);
  const { head, state } = reader.finish();
  const body = withChecksum(oldChunks(state, chunks.slice(1)));
  const all = [JSON.stringify({ ...head, isWrapped: true }), ...body];
  const sum = createHash("sha256");
  for (const line of all) sum.update(`${line}\n`);
  yield* [...all, JSON.stringify({ lines: all.length, sha256: sum.digest("hex") })];
}

function* oldChunks(state: ClusterState, wrapped: readonly string[]): Iterable<string> {
  const { cluster, hash } = state.freeze();
  const brakeReleasedIndex = cluster.holdReleasedIndex;
  yield JSON.stringify({ orchSnapshot: 1, ...cluster, brakeReleasedIndex, hash });
  const numbers = new ServiceNumbers();
  const jobs = [...state.jobs.values()]
    .filter(({ removing, spec }) => !removing && spec.services[0]?.oneOff === undefined)
    .map((job) => {
      const services = job.spec.services.map((service) => numbers.of(service));
      return { ...job, spec: { ...job.spec, services } };
    });
  const specs = numbers.takeUnwritten();
  const configs = [...state.configs.values()].filter(({ job, isRemoved }) => !job && !isRemoved);
  yield* sectionTexts({ name: "specs", texts: () => specs }, numbers);
  for (const [name, rows] of Object.entries<readonly object[]>({ jobs, configs }))
    yield* sectionTexts(
      freezeRows(name, rows, (row) => row),
      numbers,
    );
  for (const chunk of wrapped) yield `${WRAPPED_CHUNK}${chunk}}`;
}
