import { shortDuration } from "../../lib/duration.ts";
import { settingTarget } from "../../state/data/protection.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { type Section, section } from "./values.ts";

/** Writes the keys about the data of a mount. For null, it writes the service's `x-orch.data`. */
export function dataKeys(
  { protection = [], startsEmptyAfterMs }: ServiceSpec,
  mount: VolumeSpec | null,
): Section {
  const target = mount && settingTarget(mount);
  const { mirror, copies, everyMs, maxPauseMs, bytesPerSecond, recover, backup, snapshot } =
    protection.find((each) => each.target === target) ?? {};
  return section({
    replicas:
      mount !== null && "replicas" in mount && mount.replicas !== "implied" ? mount.replicas : null,
    mirror,
    copies,
    every: everyMs && shortDuration(everyMs),
    max_pause: maxPauseMs && shortDuration(maxPauseMs),
    bandwidth: bytesPerSecond && bandwidthText(bytesPerSecond),
    recover: recover && {
      after: shortDuration(recover.afterMs),
      max_age: shortDuration(recover.maxAgeMs),
    },
    ...(mount === null &&
      startsEmptyAfterMs !== undefined && {
        recover: { start: "empty", after: shortDuration(startsEmptyAfterMs) },
      }),
    backup,
    snapshot,
  });
}

function bandwidthText(bytes: number): string {
  if (bytes % 2 ** 20 === 0) return `${bytes / 2 ** 20}M`;
  return bytes % 1024 === 0 ? `${bytes / 1024}K` : String(bytes);
}

/** A mount with a label of SELinux has only a short form, so its volume must have the keys. */
export function volumeDataKeys(services: readonly ServiceSpec[], name: string): Section {
  const all = services.flatMap((service) =>
    service.volumes.flatMap((mount) =>
      mount.kind === "named" && mount.name === name && mount.selinux
        ? Object.entries(dataKeys(service, mount))
        : [],
    ),
  );
  return Object.fromEntries(all);
}
