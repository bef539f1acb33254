import { VOLUME_NAME } from "../../../state/names.ts";
import type { ServiceSpec, VolumeSpec } from "../../../state/spec.ts";
import { CONSISTENCIES, noteUnknownOptions, PROPAGATIONS } from "../../document/mount.ts";
import type { Reading } from "../../document/problem.ts";
import { quote } from "../../document/tree.ts";
import { noteDatabaseFiles } from "./database-files.ts";
import { parseSizeMib } from "../quantities.ts";
import {
  asksForNothing,
  bad,
  type Field,
  type Fields,
  isNothing,
  ok,
  type Parsed,
  parseWith,
  readBoolean,
  readChoice,
  readParsed,
  readSection,
  readString,
  readWord,
  readRecord,
  refuse,
  warn,
} from "../reading.ts";
import { VOLUME, VOLUME_BIND, VOLUME_IMAGE, VOLUME_TMPFS, VOLUME_VOLUME } from "../sections.ts";
import { readOrch, type TopVolume } from "./top-volumes.ts";
import { PATH_HINT, readImage } from "../program.ts";
import { mountTargetSchema, pathSchema } from "../../../state/schemas/services/mount.ts";

const TARGET_HINT = "Write an absolute path in the container, such as /data.";
const SOURCE_HINT = "Write an absolute path. It must exist on every node that may run the task.";
const TYPES = ["volume", "bind", "tmpfs", "image"] as const;

type Named = Extract<VolumeSpec, { kind: "named" }>;
type Bind = Extract<VolumeSpec, { kind: "bind" }>;

const RECURSIONS = ["enabled", "disabled", "writable", "readonly"] as const;
const SELINUX = ["z", "Z"] as const;

/** Reads the volumes of one service. `declared` has the volumes at the top of the file. */
export function readVolumes(
  reading: Reading,
  items: readonly Field[],
  declared: ReadonlyMap<string, TopVolume>,
): readonly VolumeSpec[] {
  const volumes = new Map<VolumeSpec, Field>();
  for (const item of items) {
    const mount = item.tree.kind === "map" ? readLong(reading, item) : readShort(reading, item);
    if (mount === null) continue;
    const volume = mount.kind === "named" ? withTop(reading, item, mount, declared) : mount;
    const target = volume.target.replace(/\/+$/, "");
    const earlier = volumes.keys().find((other) => other.target.replace(/\/+$/, "") === target);
    if (earlier === undefined) volumes.set(volume, item);
    else if (JSON.stringify(earlier) !== JSON.stringify(volume))
      refuse(reading, item, `${volume.target} is mounted twice`, "Remove one of the two.");
  }
  noteDatabaseFiles(reading, volumes);
  return [...volumes.keys()];
}

const API_SOCKET = "/var/run/docker.sock";

/** Reads `use_api_socket`, which mounts the socket of the node's engine. */
export function withApiSocket(reading: Reading, fields: Fields, service: ServiceSpec): ServiceSpec {
  const field = fields.get("use_api_socket");
  if (field === undefined || asksForNothing(field.tree) || readBoolean(reading, field) !== true)
    return service;
  const message = "the container gets the engine's socket, but not your logins to registries";
  warn(reading, field, message, "If it needs them, mount a config.json of Docker as a secret.");
  if (service.volumes.some(({ target }) => target === API_SOCKET)) return service;
  const socket: Bind = {
    kind: "bind",
    source: API_SOCKET,
    target: API_SOCKET,
    readOnly: false,
    mustExist: true,
    shared: false,
  };
  return { ...service, volumes: [...service.volumes, socket] };
}

/** Adds what the top of the file says about the volume. */
function withTop(
  reading: Reading,
  item: Field,
  mount: Named,
  declared: ReadonlyMap<string, TopVolume>,
): Named {
  const top = declared.get(mount.name);
  if (top !== undefined) {
    const labels = mount.labels === undefined ? {} : { labels: { ...mount.labels, ...top.labels } };
    return { ...mount, ...top, ...labels, shared: mount.shared || top.shared };
  }
  const hint = `Add it to the top of the file: \`volumes: {${mount.name}: {}}\`.`;
  refuse(reading, item, `the volume ${quote(mount.name)} is not declared`, hint);
  return mount;
}

function readShort(reading: Reading, item: Field): VolumeSpec | null {
  const text = readString(reading, item);
  if (text === null) return null;
  const [first = "", target, ...rest] = text.split(":");
  const options = rest.flatMap((part) => part.split(","));
  noteUnknownOptions(options, item, reading);
  const result =
    target === undefined ? parseVolume(null, first, []) : parseVolume(first, target, options);
  return result.kind === "ok" ? result.value : refuse(reading, item, result.message, result.hint);
}

/**
 * Parses the short form of Compose, `[source:]/target[:options]`. The source is the name of a
 * volume or a path. Without a source, the volume is anonymous.
 */
function parseVolume(
  source: string | null,
  target: string,
  options: readonly string[],
): Parsed<VolumeSpec> {
  const to = parseTarget(target);
  if (to.kind === "bad") return to;
  const readOnly = options.includes("ro");
  const selinux = SELINUX.find((label) => options.includes(label));
  const labelled = selinux === undefined ? {} : { selinux };
  if (source === null) return ok({ kind: "anonymous", target, readOnly });
  if (/^[/.~]/.test(source)) {
    const from = parseSource(source);
    if (from.kind === "bad") return from;
    const propagation = PROPAGATIONS.find((mode) => options.includes(mode));
    const spread = propagation === undefined ? {} : { propagation };
    return ok({ kind: "bind", source, target, readOnly, ...spread, ...labelled, shared: false });
  }
  const from = parseName(source);
  if (from.kind === "bad") return from;
  const copy = options.includes("nocopy") ? ({ noCopy: true } as const) : {};
  const named = { kind: "named", name: source, target, readOnly, driver: null } as const;
  return ok({ ...named, ...copy, ...labelled, shared: false });
}

function parseSource(text: string): Parsed<string> {
  return text.startsWith("/")
    ? parseWith(pathSchema, text, PATH_HINT)
    : bad(`the path ${quote(text)} is not absolute`, SOURCE_HINT);
}

function parseName(text: string): Parsed<string> {
  if (VOLUME_NAME.test(text)) return ok(text);
  return bad(`${quote(text)} is neither the name of a volume nor an absolute path`, SOURCE_HINT);
}

function parseTarget(text: string): Parsed<string> {
  if (!text.startsWith("/"))
    return bad(`the target ${quote(text)} is not an absolute path`, TARGET_HINT);
  return /^\/+$/.test(text)
    ? bad("nothing can be mounted over /", TARGET_HINT)
    : parseWith(mountTargetSchema, text, PATH_HINT);
}

function readLong(reading: Reading, item: Field): VolumeSpec | null {
  const fields = readSection(reading, item, VOLUME);
  const type = fields.get("type");
  if (type === undefined)
    return refuse(reading, item, "a volume needs a type", `Valid values: ${TYPES.join(", ")}.`);
  const kind = readChoice(reading, type, TYPES, (text) =>
    ["cluster", "npipe"].includes(text)
      ? {
          message: `the type ${text} is not supported by this version of orch`,
          hint:
            text === "npipe"
              ? "Only Windows has named pipes. Mount a socket with `type: bind`."
              : "It needs the storage plugins of Docker Swarm. Use `type: volume` with a `driver`.",
        }
      : null,
  );
  const targetField = fields.get("target");
  if (targetField === undefined)
    return refuse(reading, item, "a volume needs a target", TARGET_HINT);
  const target = readPath(reading, targetField, parseTarget);
  refuseOthers(reading, fields, kind);
  const consistency = fields.get("consistency");
  if (consistency !== undefined) readChoice(reading, consistency, CONSISTENCIES);
  if (kind === "tmpfs") return readTmpfs(reading, fields, target);
  if (kind === "image") return readImageMount(reading, item, fields, target);
  const readOnlyField = fields.get("read_only");
  const readOnly = readOnlyField === undefined ? false : readBoolean(reading, readOnlyField);
  const source = fields.get("source");
  const orch = readOrch(reading, fields, kind === "bind" ? (source?.tree ?? null) : null);
  if (source === undefined || asksForNothing(source.tree)) {
    if (kind === "bind")
      return refuse(reading, item, "a volume of the type bind needs a source", SOURCE_HINT);
    if (kind === null || target === null || readOnly === null) return null;
    return { kind: "anonymous", target, readOnly };
  }
  const from = readPath(reading, source, kind === "volume" ? parseName : parseSource);
  if (kind === null || from === null || target === null || readOnly === null) return null;
  const common = { target, readOnly, ...orch };
  return kind === "bind"
    ? { kind, source: from, ...common, ...readBind(reading, fields.get("bind")) }
    : { kind: "named", name: from, driver: null, ...common, ...readNamed(reading, fields) };
}

/** Refuses the sections of the other types of volumes. */
function refuseOthers(reading: Reading, fields: Fields, kind: (typeof TYPES)[number] | null): void {
  for (const type of TYPES) {
    const field = fields.get(type);
    if (field === undefined || kind === null || type === kind || asksForNothing(field.tree))
      continue;
    const hint = `Remove it, or write \`type: ${type}\`.`;
    refuse(reading, field, `${type} cannot be used with the type ${kind}`, hint);
  }
}

function readBind(
  reading: Reading,
  field: Field | undefined,
): Pick<Bind, "propagation" | "selinux" | "mustExist" | "recursive"> {
  if (field === undefined) return {};
  const fields = readSection(reading, field, VOLUME_BIND);
  const [propagation, selinux] = [fields.get("propagation"), fields.get("selinux")];
  const below = fields.get("recursive");
  const recursive = below === undefined ? null : readChoice(reading, below, RECURSIONS);
  const create = fields.get("create_host_path");
  const mustExist = create !== undefined && readBoolean(reading, create) === false;
  const mode = propagation === undefined ? null : readChoice(reading, propagation, PROPAGATIONS);
  const label = selinux === undefined ? null : readChoice(reading, selinux, SELINUX);
  if (below !== undefined && recursive !== "enabled" && label !== null)
    refuse(
      reading,
      below,
      "the engine cannot combine recursive with selinux",
      "Remove one of the two.",
    );
  return {
    ...(mode === null ? {} : { propagation: mode }),
    ...(label === null ? {} : { selinux: label }),
    ...(recursive === null || recursive === "enabled" ? {} : { recursive }),
    ...(mustExist ? { mustExist } : {}),
  };
}

function readNamed(
  reading: Reading,
  service: Fields,
): Pick<Named, "noCopy" | "subpath" | "labels"> {
  const field = service.get("volume");
  if (field === undefined) return {};
  const fields = readSection(reading, field, VOLUME_VOLUME);
  const [nocopy, subpath] = [fields.get("nocopy"), fields.get("subpath")];
  const labels = fields.get("labels");
  const folder = subpath === undefined ? null : readWord(reading, subpath);
  return {
    ...(nocopy !== undefined && readBoolean(reading, nocopy) === true ? { noCopy: true } : {}),
    ...(labels === undefined || asksForNothing(labels.tree)
      ? {}
      : { labels: readRecord(reading, labels) }),
    ...(folder === null ? {} : { subpath: folder }),
  };
}

function readImageMount(
  reading: Reading,
  item: Field,
  fields: Fields,
  target: string | null,
): VolumeSpec | null {
  const [from, settings] = [fields.get("source"), fields.get("image")];
  if (from === undefined)
    return refuse(
      reading,
      item,
      "a volume of the type image needs a source",
      "Write the name of an image.",
    );
  const source = readImage(reading, from);
  const folder = settings && readSection(reading, settings, VOLUME_IMAGE).get("subpath");
  const subpath = folder === undefined ? null : readWord(reading, folder);
  if (source === null || target === null) return null;
  return { kind: "image", source, target, ...(subpath === null ? {} : { subpath }) };
}

function readTmpfs(reading: Reading, fields: Fields, target: string | null): VolumeSpec | null {
  for (const key of ["source", "read_only", "x-orch"]) {
    const field = fields.get(key);
    if (field !== undefined && !asksForNothing(field.tree))
      refuse(reading, field, `${key} cannot be used with the type tmpfs`, "Remove it.");
  }
  const tmpfs = fields.get("tmpfs");
  const settings = tmpfs === undefined ? null : readSection(reading, tmpfs, VOLUME_TMPFS);
  const [size, mode] = [settings?.get("size"), settings?.get("mode")];
  const sizeMib = size === undefined ? null : readParsed(reading, size, parseSizeMib);
  const permissions =
    mode === undefined || isNothing(mode) ? null : readParsed(reading, mode, parseMode);
  if (target === null) return null;
  const common = { kind: "tmpfs", target, sizeMib: sizeMib === 0 ? null : sizeMib } as const;
  return permissions === null ? common : { ...common, mode: permissions };
}

/** Parses permissions. As in YAML, a number is octal if it begins with 0 or 0o. */
function parseMode(text: string): Parsed<number> {
  const octal = /^0o?([0-7]{1,4})$/.exec(text)?.[1];
  if (octal !== undefined) return ok(Number.parseInt(octal, 8));
  return /^\d{1,4}$/.test(text) && Number(text) <= 0o7777
    ? ok(Number(text))
    : bad(`${quote(text)} is not a mode`, "Write an octal number, such as 01777.");
}

function readPath(
  reading: Reading,
  field: Field,
  parse: (text: string) => Parsed<string>,
): string | null {
  const text = readString(reading, field);
  if (text === null) return null;
  const result = parse(text);
  return result.kind === "ok" ? result.value : refuse(reading, field, result.message, result.hint);
}
