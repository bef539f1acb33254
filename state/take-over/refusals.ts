import { type Fault, fault } from "../../lib/errors.ts";
import { counted, someInWords } from "../../lib/words.ts";
import type { CommandOf } from "../command.ts";
import type { DataState } from "../data/records.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import type { JobSpec } from "../spec.ts";
import { isGlobal } from "../services/slots.ts";
import {
  dataMounts,
  dataNames,
  engineKey,
  isInHome,
  pathName,
  plainTarget,
  volumeKey,
} from "../tasks/volume.ts";
import { type Fate, fatesOf, hasImageOf, mountText, pairsOf, type Project } from "./match.ts";

/* Says why a new job may not start beside a Compose project, or cannot take it over. */

const IGNORE = "To start without that data, add --ignore-compose, or choose another --name.";

/** Returns a fault if a plain start would leave data of the project behind. */
export function refuseBeside(
  state: DataState,
  { spec, caller }: CommandOf<"job-put">,
  project: Project,
  node: NodeRecord,
): Fault | null {
  const submitter = caller === undefined ? undefined : state.nodes.get(caller);
  const isThere = submitter !== undefined && engineKey(submitter) === engineKey(node);
  const isLeft = ({ kind, volume, mount }: Fate): boolean => {
    if (kind !== "same") return mount.hasData;
    // Another machine may have a folder of the same name.
    const isRelative = volume?.kind === "bind" && volume.relative !== undefined && !volume.shared;
    const isKnown = state.volumes.has(volumeKey(pathName(spec.name, mount.source), 1));
    return isRelative && mount.hasData && !isThere && !isKnown;
  };
  const left = new Set(fatesOf(spec.name, pairsOf(spec, project)).filter(isLeft).map(mountText));
  if (left.size === 0) return refuseUnknownFolders(state, spec, project, node);
  const message = `Docker Compose has the project ${spec.name} on ${node.name}, and the job would start without ${someInWords([...left])}`;
  const hint = `To move the project with its data, add --take-over. ${IGNORE}`;
  return conflict(spec, node, message, hint);
}

/** Only containers say where the project's folder is. Volumes that a job has used are its own. */
function refuseUnknownFolders(
  state: DataState,
  spec: JobSpec,
  { containers, volumes }: Project,
  node: NodeRecord,
): Fault | null {
  const isUsed = (name: string): boolean => state.volumes.get(volumeKey(name, 1))?.isUsed === true;
  if (containers.length > 0 || volumes.length === 0 || volumes.some(isUsed)) return null;
  const paths = spec.services.flatMap((service) =>
    service.volumes.flatMap((volume) => {
      const [data] = dataMounts(spec.name, { ...service, volumes: [volume] });
      const isNew = data !== undefined && isInHome(spec.name, data.name) && !isUsed(data.name);
      return isNew && volume.kind === "bind" ? (volume.relative ?? []) : [];
    }),
  );
  if (paths.length === 0) return null;
  const message = `Docker Compose has left volumes of the project ${spec.name} on ${node.name}, but no container that shows where it has ${someInWords([...new Set(paths)])}`;
  const hint = `Call \`orch run\` in the project's folder on ${node.name}. Or run \`docker compose create\` there, and add --take-over here. ${IGNORE}`;
  return conflict(spec, node, message, hint);
}

/** Returns a fault unless the job can do all that the project does, with all of its data. */
export function refuseTakeOver(spec: JobSpec, project: Project, node: NodeRecord): Fault | null {
  const pairs = pairsOf(spec, project);
  const refuse = (message: string, hint: string): Fault =>
    conflict(spec, node, `Cannot take ${spec.name} over, because ${message}`, hint);
  const stray = project.containers.find(
    (each) => each.isRunning && !pairs.some(({ container }) => container === each),
  );
  if (stray !== undefined)
    return refuse(
      `no service of the file takes the place of the container ${stray.name}`,
      `Use the same files and profiles as with Compose, or stop that container on ${node.name}.`,
    );
  const other = pairs.find((pair) => !hasImageOf(pair));
  if (other !== undefined)
    return refuse(
      `${other.container.name} has the image ${other.container.image}, but the file names ${other.service.image ?? "none"}`,
      "Take it over with the same image, and update it afterwards.",
    );
  const lost = pairs.find(({ container }) => container.pin === null);
  const settle = "Run `docker compose up -d` there, and check the site. Then try again.";
  if (lost !== undefined)
    return refuse(
      `${node.name} no longer has the image that ${lost.container.name} was created from`,
      settle,
    );
  for (const [service, own] of Map.groupBy(pairs, (pair) => pair.service)) {
    const { name, replicas } = service;
    if (new Set(own.map(({ container }) => container.pin?.id)).size > 1)
      return refuse(`the containers of ${name} on ${node.name} have different images`, settle);
    const running = own.filter(({ container }) => container.isRunning).length;
    if (running > replicas && !isGlobal(service))
      return refuse(
        `Compose runs ${counted(running, "container")} of ${name}, but the file asks for ${replicas}`,
        `Give ${name} \`scale: ${running}\`.`,
      );
  }
  const fates = fatesOf(spec.name, pairs);
  // Without a container, nothing says which image has written the data, or where its folders are.
  const bare = project.volumes.find(
    (name) => dataNames(spec).has(name) && !fates.some(({ mount }) => mount.source === name),
  );
  if (bare !== undefined || pairs.length === 0)
    return refuse(
      `no container on ${node.name} shows which image belongs to ${bare ?? "its data"}`,
      "Run `docker compose create` there, with the same profiles. Then try again.",
    );
  return refuseMounts(spec.name, fates, refuse);
}

function refuseMounts(
  job: string,
  fates: readonly Fate[],
  refuse: (message: string, hint: string) => Fault,
): Fault | null {
  // At another path, the program would not find its data.
  const left = fates.find(
    ({ kind, mount, volume = mount }) =>
      kind === "left" ||
      (mount.hasData && plainTarget(volume.target) !== plainTarget(mount.target)),
  );
  if (left !== undefined)
    return refuse(
      `${left.service.name} would start without ${mountText(left)}`,
      "Use the same files, mounts and replicas as with Compose, and change them afterwards.",
    );
  const split = fates.find(({ service, volume }) => {
    const [data] = volume ? dataMounts(job, { ...service, volumes: [volume] }) : [];
    return service.replicas > 1 && data !== undefined && !data.isCommon && !data.readOnly;
  });
  if (split === undefined) return null;
  return refuse(
    `only the first replica of ${split.service.name} would get ${mountText(split)}`,
    "Give that mount `x-orch: {replicas: share}`, so that they share it as under Compose.",
  );
}

export function conflict(spec: JobSpec, node: NodeRecord, message: string, hint: string): Fault {
  return fault("conflict", message, hint, { job: spec.name, composeNode: node.name });
}
