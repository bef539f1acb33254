import { freeingLine, tiesInWords, tiesOf } from "../../state/data/ties.ts";
import { wantsCopies } from "../../state/data/protection.ts";
import { nameOfVolume } from "../../state/indexes.ts";
import { anonymousName, dataMounts } from "../../state/tasks/volume.ts";
import type { NoticesOf } from "./notice.ts";
import { isSplit, openGroups } from "../../state/data/replicas.ts";

/** Names the services that failed over before level 5, and wait for their machine from then on. */
export const tieNotices: NoticesOf = (job, state) =>
  job.spec.services.flatMap((service) => {
    const ties = tiesOf(state, job, service);
    const anonymous = state.volumes.where(nameOfVolume, anonymousName(job.name, service.name));
    const hasData =
      dataMounts(job.name, service).length > 0 ||
      anonymous.some((record) => wantsCopies(state, record));
    if (ties.length === 0 || hasData) return [];
    return {
      service: service.name,
      message: `it is tied to its machine by ${tiesInWords(ties)}, and waits for it in a reboot, a drain or a failure`,
      hint: `If it may start anew on any machine, give it \`${freeingLine(ties)}\`.`,
    };
  });

/** Names the services whose replicas would share their data under Compose, but have split it. */
export const splitNotices: NoticesOf = (job, state) =>
  openGroups(job.spec)
    .filter((group) => isSplit(state, job.name, group))
    .flat()
    .map(({ name }) => ({
      service: name,
      message: "its replicas keep their separate data, although those of a new job would share it",
      hint: "Give its volumes `x-orch: {replicas: own}`, or `replicas: share` to learn how to unite them.",
    }));
