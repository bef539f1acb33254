import { same } from "../equal.ts";
import { writesData } from "./update-order.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";

/*
 * A tool such as Watchtower may replace a task's container by one with a newer image, which may
 * convert the data. So the slot keeps that image until its service gets another one.
 */

/** Returns what a new task of `service` takes over from the earlier tasks of its slot. */
export function inheritedImage(
  slot: readonly Task[],
  service: ServiceSpec,
): Pick<Task, "otherImage"> {
  const last = slot.findLast(({ otherImage, spec }) => otherImage && hasSameImage(spec, service));
  if (last?.otherImage === undefined) return {};
  // Without data, it is better to run the job's image, which any node can get. A task that has not
  // started shows no volumes yet, but has inherited the image for their sake.
  const hasData = last.hasVolumes === true || last.startedAtMs === null || writesData(service);
  return hasData ? { otherImage: last.otherImage } : {};
}

function hasSameImage(a: ServiceSpec, b: ServiceSpec): boolean {
  return a.image === b.image && same(a.imagePin, b.imagePin);
}

/** The fields that make a container use the image with this id, which is never pulled. */
export function pinnedTo(id: string | undefined): Partial<Pick<ServiceSpec, "imagePin" | "pull">> {
  return id === undefined ? {} : { imagePin: { digest: null, id }, pull: undefined };
}
