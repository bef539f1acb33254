import { someInWords } from "../../lib/words.ts";
import { dataGroups } from "../../state/data/groups.ts";
import { strictest } from "../../state/data/protection.ts";
import { replacementDelayMs } from "../../state/nodes/lease.ts";
import type { JobSpec, ServiceSpec } from "../../state/spec.ts";
import { anonymousName, anonymousTargets, writtenData } from "../../state/tasks/volume.ts";
import type { Reading } from "../document/problem.ts";
import { shortDuration } from "../../lib/duration.ts";
import { type DataUse, labelOf } from "./data-use.ts";
import { type Field, refuse, warn } from "./reading.ts";

/** Refuses a `recover` that could never happen. scheduler/data/recovery.ts has the conditions. */
export function checkRecovery(reading: Reading, job: JobSpec, uses: readonly DataUse[]): void {
  if (!uses.some(recovers)) return;
  const groups = dataGroups(job);
  const recorded = uses.filter(({ data, obstacle }) => data !== undefined || obstacle === null);
  const nameOf = ({ data, service }: DataUse): string =>
    data?.name ?? anonymousName(job.name, service.name);
  for (const group of Map.groupBy(
    recorded,
    ({ service }) => groups.get(service.name)?.services ?? service,
  ).values()) {
    const field = group.find(recovers)?.all.fields.get("recover");
    if (field === undefined) continue;
    const covered = new Set(group.filter(recovers).map(nameOf));
    const left = group.find((use) => !covered.has(nameOf(use)));
    if (left !== undefined) {
      const message = `recover needs all data of the services that run together, but ${labelOf(left.mount)} of ${left.service.name} lacks copies or recover`;
      const hint =
        left.obstacle === null
          ? "Give it both, or remove recover."
          : `Remove recover. orch cannot copy that data, because ${left.obstacle}.`;
      refuse(reading, field, message, hint);
    }
    const writers = [...new Set(group.map(({ service }) => service))].filter(
      ({ volumes }) =>
        writtenData({ job: job.name, volumes }).length + anonymousTargets(volumes).length > 0,
    );
    const unleased = writers.flatMap(({ name, partition }) =>
      partition === "at-most-one" ? [] : name,
    );
    if (unleased.length > 0) {
      const message = `recover is not safe, because ${someInWords(unleased)} would go on writing on a node that is only cut off`;
      refuse(
        reading,
        field,
        message,
        `Give ${someInWords(unleased)} \`x-orch: {partition: at-most-one}\`.`,
      );
    }
    checkAge(reading, field, group, writers);
  }
}

function recovers({ all: { setting } }: DataUse): boolean {
  return setting.recover !== undefined && (setting.copies ?? 0) > 0;
}

/** The last copy is from before the node's death, and gets older until the recovery begins. */
function checkAge(
  reading: Reading,
  field: Field,
  group: readonly DataUse[],
  writers: readonly ServiceSpec[],
): void {
  const { recover, everyMs } = strictest(group.map(({ all }) => all.setting));
  if (recover === undefined) return;
  const leasesMs = writers.map(({ stopGraceMs }) => replacementDelayMs(stopGraceMs));
  const waitMs = Math.ceil(Math.max(recover.afterMs, ...leasesMs) / 1000) * 1000;
  const [age, wait, most] = [recover.maxAgeMs, waitMs, waitMs + everyMs].map(shortDuration);
  const hint = `max_age is the copy's age at the recovery. Make it longer than ${most}, or shorten after and every.`;
  if (recover.maxAgeMs <= waitMs)
    refuse(
      reading,
      field,
      `no copy can be younger than ${age}, because the recovery waits for ${wait}`,
      hint,
    );
  else if (recover.maxAgeMs <= waitMs + everyMs)
    warn(
      reading,
      field,
      `the newest copy may be older than ${age} at a recovery, which then does not happen`,
      hint,
    );
}
