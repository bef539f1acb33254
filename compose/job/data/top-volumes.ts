import { posix } from "node:path";
import { VOLUME_DRIVER, VOLUME_NAME } from "../../../state/names.ts";
import type { VolumeSpec } from "../../../state/spec.ts";
import {
  asksForNothing,
  bad,
  type Field,
  type Fields,
  isNothing,
  mapEntries,
  ok,
  readBoolean,
  readChoice,
  readParsed,
  readRecord,
  readSection,
  readWord,
  refuse,
} from "../reading.ts";
import type { Reading } from "../../document/problem.ts";
import { TOP_VOLUME, TOP_VOLUME_EXTERNAL, VOLUME_X_ORCH } from "../sections.ts";
import { quote, type Tree, valueAt } from "../../document/tree.ts";
import { refusesCount } from "./data-keys.ts";

/** What the top of a Compose file says about a volume. */
export type TopVolume = Pick<
  Extract<VolumeSpec, { kind: "named" }>,
  "driver" | "shared" | "engineName" | "isExternal" | "labels" | "relative"
>;

/** Types of file systems that the engine's driver `local` mounts over the network. */
export const NETWORK_FILE_SYSTEMS: ReadonlySet<string> = new Set(
  "nfs nfs4 cifs smb3 smbfs ceph glusterfs fuse.glusterfs fuse.sshfs lustre beegfs".split(" "),
);

/** Reads the volumes at the top of the file. */
export function readTopVolumes(reading: Reading, field: Field): ReadonlyMap<string, TopVolume> {
  const volumes = new Map<string, TopVolume>();
  for (const [name, { keyAt, field: definition }] of mapEntries(reading, field)) {
    if (!VOLUME_NAME.test(name)) {
      const hint =
        "Begin with a letter or digit, and use only letters, digits, dots, dashes and underscores (at most 128 characters).";
      reading.problems.add(
        definition.path,
        keyAt,
        `${quote(name)} is not a valid volume name`,
        hint,
      );
    }
    const fields = readSection(reading, definition, TOP_VOLUME);
    volumes.set(name, {
      ...readDefinition(reading, fields),
      ...readIdentity(reading, name, fields),
    });
  }
  return volumes;
}

function readDefinition(reading: Reading, fields: Fields): TopVolume {
  const driver = fields.get("driver");
  const name = driver === undefined ? "local" : readParsed(reading, driver, parseDriver);
  const given = fields.get("driver_opts");
  const options = given === undefined ? {} : readRecord(reading, given);
  const labels = fields.get("labels");
  const labelled = labels === undefined ? {} : readRecord(reading, labels);
  const isDefault = name === "local" && Object.keys(options).length === 0;
  const orch = readOrch(
    reading,
    fields,
    given === undefined ? null : valueAt(given.tree, "device"),
  );
  return {
    ...orch,
    driver: isDefault ? null : { name: name ?? "local", options },
    ...(Object.keys(labelled).length === 0 ? {} : { labels: labelled }),
    shared: orch.shared || NETWORK_FILE_SYSTEMS.has(options["type"] ?? ""),
  };
}

/** Reads the name that the engine uses, and whether the volume must already exist there. */
function readIdentity(
  reading: Reading,
  key: string,
  fields: Fields,
): Pick<TopVolume, "engineName" | "isExternal"> {
  const external = fields.get("external");
  // In an old form of Compose, `external` is a map with the name.
  const old =
    external?.tree.kind === "map" ? readSection(reading, external, TOP_VOLUME_EXTERNAL) : null;
  const nameField = fields.get("name") ?? old?.get("name");
  const name = nameField === undefined ? null : readWord(reading, nameField);
  const isExternal =
    old !== null ||
    (external !== undefined && !isNothing(external) && readBoolean(reading, external) === true);
  if (!isExternal) return name === null ? {} : { engineName: name };
  for (const setting of ["driver", "driver_opts", "labels"]) {
    const field = fields.get(setting);
    if (field === undefined || asksForNothing(field.tree)) continue;
    const hint = "Remove it, because orch does not create the volume.";
    refuse(reading, field, `${setting} cannot be used with external`, hint);
  }
  return { engineName: name ?? key, isExternal: true };
}

function parseDriver(text: string): ReturnType<typeof ok<string>> | ReturnType<typeof bad> {
  return VOLUME_DRIVER.test(text)
    ? ok(text)
    : bad(`${quote(text)} is not a volume driver`, "Valid values: local, or the name of a plugin.");
}

/**
 * Reads `x-orch` of a volume or a mount. `path` is its path on the machine, if it has one. An
 * exported file has only absolute paths, so `x-orch.relative` says which of them were relative.
 */
export function readOrch(
  reading: Reading,
  fields: Fields,
  path: Tree | null,
): Pick<TopVolume, "shared" | "relative"> {
  const orch = fields.get("x-orch");
  const keys = orch === undefined ? null : readSection(reading, orch, VOLUME_X_ORCH);
  const [shared, given] = [keys?.get("shared"), keys?.get("relative")];
  if (given !== undefined && path === null)
    refuse(reading, given, "relative can only be used with a path of the machine", "Remove it.");
  // The client has obeyed `travel` already. A mount that travels does not arrive here.
  const travel = keys?.get("travel");
  if (travel !== undefined && readBoolean(reading, travel) === true)
    refuse(reading, travel, "only a read-only mount of a relative path can travel", "Remove it.");
  const copy = keys?.get("copy");
  if (copy !== undefined && !refusesCount(reading, copy, "must be tracked, all or none"))
    readChoice(reading, copy, ["tracked", "all", "none"]);
  const journal = keys?.get("journal");
  if (journal !== undefined) readBoolean(reading, journal);
  const written = path?.kind === "scalar" ? path.relative : undefined;
  const relative = written ?? (given === undefined ? null : readWord(reading, given));
  return {
    shared: shared !== undefined && readBoolean(reading, shared) === true,
    // `./data/` and `data` are the same path.
    ...(relative === null ? {} : { relative: posix.join(relative, ".") }),
  };
}
