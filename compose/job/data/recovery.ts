import { someInWords } from "../../../lib/words.ts";
import { dataGroups } from "../../../state/data/groups.ts";
import { strictest } from "../../../state/data/protection.ts";
import { replacementDelayMs } from "../../../state/nodes/lease.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import { anonymousName, anonymousTargets, writtenData } from "../../../state/tasks/volume.ts";
import type { Reading } from "../../document/problem.ts";
import { shortDuration } from "../../../lib/duration.ts";
import { type DataUse, labelOf } from "./data-use.ts";
import { type Field, refuse, warn } from "../reading.ts";
import type { DataKeys } from "./data-keys.ts";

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

/** Refuses `recover: empty` unless each replica has volumes that orch can make anew. */
export function checkEmptyStart(
  reading: Reading,
  service: ServiceSpec,
  { empty }: DataKeys,
  uses: readonly DataUse[],
): void {
  if (empty === undefined) return;
  const written = uses.filter(({ data }) => data?.readOnly === false);
  const odd = written.find(
    ({ data, own }) => data?.isPath || data?.isExternal || own.replicas?.choice === "share",
  );
  const copied = uses.find(({ own }) => own.fields.has("recover"));
  const refusal = (message: string, hint: string): null =>
    refuse(reading, empty.field, `recover: empty ${message}`, hint);
  if (service.type !== "service")
    refusal("needs a service with the mode replicated", "Remove one of the two.");
  else if (odd !== undefined)
    refusal(
      `cannot give each replica a new ${labelOf(odd.mount)}`,
      "Use a named volume that is neither external nor shared by the replicas.",
    );
  else if (written.length === 0)
    refusal(
      "needs a named volume that the service writes",
      "Mount one where the program keeps its data.",
    );
  else if (copied !== undefined)
    refusal(`contradicts the recover of ${labelOf(copied.mount)}`, "Remove one of the two.");
  else if (service.health === null || service.health.test?.[0] === "NONE")
    refusal("needs a healthcheck", "Add one that passes only when the replica has all data.");
  else if (service.replicas === 1)
    warn(
      reading,
      empty.field,
      "recover: empty has no effect with one replica, because the last one never starts empty",
      "Set deploy.replicas to 3.",
    );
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
