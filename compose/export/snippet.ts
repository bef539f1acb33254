import { type Document, isCollection, isNode, isScalar, parse, Scalar, visit } from "yaml";
import { isObject } from "../../lib/json.ts";
import { settingTarget } from "../../state/data/protection.ts";
import { serviceOfStep } from "../../state/services/pre-start.ts";
import type { JobSpec } from "../../state/spec.ts";
import { yamlText } from "./job.ts";
import { mountEntry } from "./mounts.ts";
import { dataKeys } from "./protection.ts";
import { type Section, section } from "./values.ts";

/* Joins changes to a job into one file, which is merged into the job's own files. */

/** `line` has keys in YAML, for a service, for its mount at `target`, or for a volume. */
interface Change {
  readonly kind: "service" | "volume" | "mount";
  readonly name: string;
  readonly target: string | null;
  readonly line: string;
}

/** A later file would add to the constraints, and could not remove the canary. */
const TAGS: Readonly<Record<string, string>> = { constraints: "!override", canary: "!reset" };

/**
 * Returns the file with all changes. A later file replaces a whole mount, so the change of a mount
 * needs the job's `spec`. Null if that lacks the mount.
 */
export function snippetOf(changes: readonly Change[], spec: JobSpec | undefined): string | null {
  const [services, volumes] = [new Map<string, Section>(), new Map<string, Section>()];
  const groups = Map.groupBy(changes, (it) => `${it.kind} ${serviceOfStep(it.name)} ${it.target}`);
  for (const [first, ...rest] of groups.values()) {
    if (first === undefined) continue;
    const { kind, name, target } = first;
    const keys = rest.map(keysOf).reduce(joined, keysOf(first));
    if (kind === "volume") add(volumes, name, keys);
    else if (kind === "service") add(services, serviceOfStep(name), keys);
    else {
      const service = spec?.services.find((each) => each.name === name);
      const mount = service?.volumes.find((each) => settingTarget(each) === target);
      if (service === undefined || mount === undefined) return null;
      const own = { ...dataKeys(service, mount), ...(isObject(keys["x-orch"]) && keys["x-orch"]) };
      const entry = mountEntry(mount, own);
      // A mount in the short form has the keys of its volume.
      if (typeof entry === "string" && mount.kind === "named") add(volumes, mount.name, keys);
      else {
        const owner = serviceOfStep(name);
        const earlier = [services.get(owner)?.["volumes"] ?? []].flat();
        add(services, owner, { volumes: [...earlier, entry] });
      }
    }
  }
  return yamlText(section({ services, volumes }), compact);
}

/** Returns the keys of a change, without the tags of YAML. */
export function keysOf({ line }: Pick<Change, "line">): Section {
  const keys: unknown = parse(line, { logLevel: "error" });
  return isObject(keys) ? keys : {};
}

function add(all: Map<string, Section>, name: string, keys: Section): void {
  all.set(name, joined(all.get(name) ?? {}, keys));
}

/** Of two numbers, such as those of copies, the larger one serves both changes. */
function joined(earlier: Section, later: Section): Section {
  const entries = Object.entries(later).map(([key, value]) => {
    const old = earlier[key];
    if (isObject(old) && isObject(value)) return [key, joined(old, value)];
    const areNumbers = typeof old === "number" && typeof value === "number";
    return [key, areNumbers ? Math.max(old, value) : value];
  });
  return { ...earlier, ...Object.fromEntries(entries) };
}

/** Gives each key of a service or volume one line. */
function compact(document: Document): void {
  visit(document, {
    Pair: (_, pair, path) => {
      // The path has the document, and a map and a pair for each level.
      if (path.length < 6 || !isScalar(pair.key)) return;
      const key = String(pair.key.value);
      if (key === "canary") pair.value = new Scalar(null);
      const { value } = pair;
      if (isCollection(value) && key !== "volumes") value.flow = true;
      if (isNode(value) && Object.hasOwn(TAGS, key)) value.tag = TAGS[key] ?? "";
      if (isScalar(value) && /^(?:\d+[dhms])+$/.test(String(value.value))) value.type = "PLAIN";
    },
  });
}
