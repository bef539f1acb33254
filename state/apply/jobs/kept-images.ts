import type { CommandOf } from "../../command.ts";
import { hasData } from "../../data/has-data.ts";
import { usesOf } from "../../data/protection.ts";
import { recordsOfJob } from "../../job-snapshots/snapshots.ts";
import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
import { serviceNamed } from "../../jobs/service-index.ts";
import { type ImagePin, parseImage, type ResolvedImage } from "../../services/image.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import type { VolumeRecord } from "../../tasks/volume.ts";

/* A service with data keeps its pulled image, because a newer one may convert the data. */

/** What an image's name has stood for. The pin is absent if the name was never resolved. */
interface KeptImage {
  readonly image: string;
  readonly platform?: string | undefined;
  readonly pin?: ImagePin | undefined;
}

/**
 * Returns the images of a submission, but with the earlier pin wherever only a tag has moved. That
 * also covers the services that name the same image, because a migration or a worker must not get
 * ahead of the service with the data.
 */
export function withKeptImages(
  tables: Tables,
  old: Job | undefined,
  command: CommandOf<"job-put">,
): readonly ResolvedImage[] {
  const { spec, images = [], compose } = command;
  if (tables.cluster.featureLevel < 5 || hasSwarmMeaning(command) || compose?.isTakeOver)
    return images;
  const present = (old?.spec.services ?? [])
    .filter((each) => each.pull?.kind !== "never" && !serviceNamed(spec, each.name)?.pull)
    .flatMap((each) => (hasData(tables.data, spec.name, each) ? imageOf(each) : []));
  const records = recordsOfJob(tables.data, { spec });
  const [running, remembered] = [byName(present), byName(records.flatMap(imagesOf))];
  // Two services may have had different images of one name, each with its own data.
  const lastOf = (service: ServiceSpec): ReadonlyMap<string, KeptImage> =>
    byName(
      recordsOfJob(tables.data, { spec: { ...spec, services: [service] } })
        .filter((record) => usesOf(tables.data, record).length === 0)
        .flatMap(imagesOf),
    );
  return spec.services.flatMap((service): ResolvedImage | readonly [] => {
    const found = images.find((each) => each.service === service.name);
    if (service.pull !== undefined || (found && isAskedFor(found))) return found ?? [];
    const isNew = old === undefined || serviceNamed(old.spec, service.name) === undefined;
    const name = nameOf({ image: service.image ?? "", platform: service.options.platform });
    const kept =
      isNew && remembered.has(name)
        ? (lastOf(service).get(name) ?? running.get(name) ?? remembered.get(name))
        : running.get(name);
    // An image without a digest was built, so a newer one in an engine is a newer build.
    if (kept === undefined || (kept.pin?.digest === null && found?.source === "engine"))
      return found ?? [];
    return kept.pin ? { service: service.name, source: "job", pin: kept.pin } : [];
  });
}

/** Equal for names that differ only in Docker's defaults, as `app` and `app:latest` do. */
function nameOf({ image, platform = "" }: KeptImage): string {
  const { repository, tag } = parseImage(image);
  return `${repository}:${tag} ${platform}`;
}

/** The first image of each name counts. */
function byName(images: readonly KeptImage[]): ReadonlyMap<string, KeptImage> {
  return new Map(images.map((each) => [nameOf(each), each] as const).toReversed());
}

function imagesOf({ lastImages = [] }: VolumeRecord): readonly KeptImage[] {
  return lastImages;
}

/**
 * A digest without an id comes from `--pull`, and a pin without a digest is the user's own build.
 * Any other image of an engine may just have been pulled there for another purpose.
 */
function isAskedFor({ source, pin }: ResolvedImage): boolean {
  return source === "engine" && (pin.id === null || pin.digest === null);
}

function imageOf({ image, imagePin: pin, options: { platform } }: ServiceSpec): KeptImage[] {
  return image === null ? [] : [{ image, ...(platform && { platform }), ...(pin && { pin }) }];
}

/** Lets the job's data remember its pulled images, if `next` lacks a service that has data. */
export function rememberImages(tables: Tables, job: Job, next: JobSpec | null): void {
  if (tables.cluster.featureLevel < 5 || hasSwarmMeaning(job)) return;
  const isWriter = (each: ServiceSpec): boolean => hasData(tables.data, job.name, each);
  const leaving = job.spec.services.filter(({ name }) => !next || !serviceNamed(next, name));
  const writers = leaving.some(isWriter) ? job.spec.services.filter(isWriter) : [];
  for (const writer of writers) {
    const own = imageOf(writer).flatMap(({ pin, ...rest }) =>
      pin?.digest ? { ...rest, pin } : [],
    );
    const spec = { ...job.spec, services: [writer] };
    for (const record of own.length > 0 ? recordsOfJob(tables.data, { spec }) : []) {
      // Other writers of the same volume have their entries too.
      const others = record.lastImages?.filter(({ image }) =>
        writers.some((each) => each.image === image && image !== writer.image),
      );
      tables.volumes.put({ ...record, lastImages: [...own, ...(others ?? [])] });
    }
  }
}
