import type {
  EngineVolumeView,
  VolumeSurveyView,
  VolumeView,
} from "../../../contract/data/volumes.ts";
import type { EngineVolume } from "../../../runtime/engine.ts";
import { filledVolumeName } from "../../../state/tasks/volume.ts";
import type { VolumeUser } from "../../core/views/data/volume-users.ts";
import type { NamedNode } from "../../network/peers/request.ts";

/* Decides whose volume something is, and who uses it. */

/** The name that orch gives to an anonymous volume begins with its slot. */
const ANONYMOUS = /^([\w-]+)\..+\.\d+_[0-9a-f]{16}$/u;

export interface Findings {
  readonly nodes: readonly NamedNode[];
  /** What each node has answered. Null if it has no engine. */
  readonly lists: ReadonlyMap<string, readonly EngineVolume[] | null>;
  readonly records: readonly VolumeView[];
  readonly users: readonly VolumeUser[];
}

/** Joins what the engines have with what the cluster knows. Paths of machines are left out. */
export function surveyOf({ nodes, lists, records, users }: Findings): VolumeSurveyView {
  const mounts = users.flatMap(({ owner, volumes }) =>
    volumes.map(({ name, isExternal }) => ({ owner, isExternal, pattern: patternOf(name) })),
  );
  const owners = new Set(users.map(({ owner }) => owner));
  const silent: string[] = [];
  const volumes = nodes.flatMap(({ id: node, name: nodeName }) => {
    const own = records.filter((each) => each.node === node && !each.name.includes(":"));
    const recorded = new Map(own.map((record) => [engineNameOf(record), record.job]));
    const listed = lists.get(node);
    if (listed === undefined || (listed === null && own.length > 0)) silent.push(nodeName);
    if (!listed) return [];
    // The record of a volume that is gone must go too, or the next task would wait for its data.
    const gone = [...recorded]
      .filter(([name]) => !listed.some((each) => each.name === name))
      .map(([name, stack]) => ({ name, stack, device: null }));
    return [...listed, ...gone].map(({ name, stack, device }): EngineVolumeView => {
      const [, ofSlot] = ANONYMOUS.exec(name) ?? [];
      // Docker Compose sets no label of a stack, but gives the same names.
      const first = recorded.get(name);
      const job = ofSlot ?? stack ?? (first && name.startsWith(`${first}_`) ? first : null);
      const mounted = mounts.filter(({ pattern }) => pattern.test(name));
      const usedBy = new Set(mounted.map(({ owner }) => owner));
      if (ofSlot !== undefined && owners.has(ofSlot)) usedBy.add(ofSlot);
      const isExternal = mounted.some((each) => each.isExternal);
      const isAnonymous = ofSlot !== undefined;
      return { name, node, nodeName, job, usedBy: [...usedBy], isExternal, isAnonymous, device };
    });
  });
  return { volumes, silent };
}

export function engineNameOf({ name, slot, node, nodeName }: VolumeView): string {
  return filledVolumeName({ name, slot }, { id: node, name: nodeName });
}

/** A template in a name may stand for anything. */
function patternOf(name: string): RegExp {
  const parts = name.split(/\{\{.*?\}\}/u).map((part) => part.replaceAll(".", "\\."));
  return new RegExp(`^${parts.join(".*")}$`, "u");
}
