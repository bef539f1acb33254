import { isSocketPath } from "../services/docker-socket.ts";
import { parseImage } from "../services/image.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { flagNeed, nameNeed, type Need, pathNeed, PRIVILEGED } from "./grants.ts";
import { labelNeeds } from "./labels.ts";
import { type Neighbours, volumeNameOf } from "./neighbours.ts";
import { FREE, judge, type Rules, when } from "./rules.ts";

/* The grants that the mounts of a service need. */

type Mount<Kind> = Extract<VolumeSpec, { kind: Kind }>;

export interface Place {
  readonly service: ServiceSpec;
  readonly neighbours: Neighbours;
}

export const DOCKER_SOCKET: Need = flagNeed("docker-socket");

const COMMON = { kind: FREE, target: FREE };
const DATA = {
  ...COMMON,
  readOnly: FREE,
  relative: FREE,
  selinux: FREE,
  shared: FREE,
  replicas: FREE,
};

const NAMED_RULES: Rules<Mount<"named">, Place> = {
  ...DATA,
  name: (_, volume, { service, neighbours }) => {
    const name = volumeNameOf(neighbours.job, service, volume);
    return when(!neighbours.ownsVolume(name), nameNeed("volume", name));
  },
  // The rule of `name` covers these two.
  engineName: FREE,
  isExternal: FREE,
  driver: driverNeeds,
  labels: labelNeeds,
  noCopy: FREE,
  // The engine keeps it inside the volume.
  subpath: FREE,
};

const BIND_RULES: Rules<Mount<"bind">, Place> = {
  ...DATA,
  source: (source, mount, { neighbours }) => [
    isSocketPath(source) ? DOCKER_SOCKET : neighbours.pathNeed(source, onlyReads(mount)),
  ],
  // Another mount inside this one would cover the machine's own files, even with `readOnly`.
  propagation: (mode) => when(mode.endsWith("shared"), PRIVILEGED),
  recursive: FREE,
  mustExist: FREE,
};

const IMAGE_RULES: Rules<Mount<"image">, null> = {
  ...COMMON,
  // It has no pin, so a node takes whatever it has under this name, or pulls it with its login.
  source: (image) => [imageNeed(image)],
  subpath: FREE,
};

const ANONYMOUS_RULES: Rules<Mount<"anonymous">, null> = { ...COMMON, readOnly: FREE };
const TMPFS_RULES: Rules<Mount<"tmpfs">, null> = { ...COMMON, sizeMib: FREE, mode: FREE };

export function mountNeeds(mount: VolumeSpec, place: Place): readonly Need[] {
  switch (mount.kind) {
    case "named":
      return judge(NAMED_RULES, mount, place);
    case "bind":
      return judge(BIND_RULES, mount, place);
    case "image":
      return judge(IMAGE_RULES, mount, null);
    case "anonymous":
      return judge(ANONYMOUS_RULES, mount, null);
    case "tmpfs":
      return judge(TMPFS_RULES, mount, null);
  }
}

/** The need of an image that a node has, or pulls with its login. It names no tag. */
export function imageNeed(image: string): Need {
  const { repository } = parseImage(image);
  return nameNeed("image", repository.replace(/^docker\.io\/(?:library\/(?=[^/]+$))?/, ""));
}

/** The grant `site` covers none, because an engine keeps a volume's folder after its job. */
function deviceNeed(device: string): Need {
  return isSocketPath(device) ? DOCKER_SOCKET : pathNeed(device, false);
}

/** SELinux relabels the files, and orch copies and replaces those of a relative path. */
function onlyReads({ readOnly, recursive, selinux, relative }: Mount<"bind">): boolean {
  return readOnly && recursive !== "writable" && selinux === undefined && relative === undefined;
}

/** The driver `local` passes its options to mount(2). */
function driverNeeds({ name, options }: NonNullable<Mount<"named">["driver"]>): readonly Need[] {
  if (name !== "local") return [nameNeed("driver", name)];
  const { type = "", o = "", device = "" } = options;
  if (`${type}${o}`.includes("{{")) return [PRIVILEGED];
  // The kernel ignores the type of a bind mount. With blanks or quotes, the engine may see none.
  if (/(?:^|,)\W*r?bind\W*(?:,|$)/.test(o))
    return [/^[\w,=]+$/.test(o) ? deviceNeed(device) : PRIVILEGED];
  if (/^(?:nfs4?|cifs)$/.test(type)) return [nameNeed("driver", type.replace("4", ""))];
  const isInMemory = type === "tmpfs" && ["", "none", "tmpfs"].includes(device);
  return when(!isInMemory && Object.keys(options).some((key) => key !== "size"), PRIVILEGED);
}
