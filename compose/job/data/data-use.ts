import type { ServiceSpec, VolumeSpec } from "../../../state/spec.ts";
import type { DataMount } from "../../../state/tasks/volume.ts";
import { quote } from "../../document/tree.ts";
import type { DataKeys } from "./data-keys.ts";
import type { Field } from "../reading.ts";

/** A mount, and what the file says about its data. */
export interface DataUse {
  readonly service: ServiceSpec;
  readonly mount: VolumeSpec;
  readonly item: Field;
  /** Set if the mount ties its tasks to a node. */
  readonly data: DataMount | undefined;
  /** Why orch cannot copy the data. It completes "because". */
  readonly obstacle: string | null;
  /** The keys of the mount and its volume. */
  readonly own: DataKeys;
  /** The keys in `x-orch.data` of the service and the job. */
  readonly wide: DataKeys;
  /** The keys that take effect. */
  readonly all: DataKeys;
}

export function labelOf(mount: VolumeSpec): string {
  if (mount.kind === "named") return `the volume ${quote(mount.name)}`;
  if (mount.kind === "bind") return `the path ${quote(mount.relative ?? mount.source)}`;
  return `the mount at ${quote(mount.target)}`;
}
