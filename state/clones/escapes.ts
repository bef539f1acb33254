import { type Fault, fault } from "../../lib/errors.ts";
import { needsEngine, networksOf } from "../overlay/networks.ts";
import { referencesOf } from "../schemas/services/sidecar.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { hostPath } from "../tasks/volume.ts";
import { LOCAL_LOGGING } from "../schemas/services/options.ts";
import type { ClonePlan } from "../data/clones.ts";

/* What would let an isolated service reach its original, or the world. */

const MACHINE_CAPABILITY = /^(?:CAP_)?(?:ALL|SYS_(?:ADMIN|MODULE|RAWIO|BOOT|TIME))$/i;
const GPU_DEVICE = /^(?:\/dev\/(?:dri|nvidia|kfd)|[^/])/;
/** A socket can be used through a read-only mount. */
const WITH_SOCKETS = /^\/(?:var|tmp(?:\/.*)?|var\/lib(?:\/docker.*)?)?$|\.sock(?:et)?$/;
const DESCRIBES_MACHINE = /^\/+(?:etc|usr\/share\/zoneinfo|lib\/modules)(?:\/|$)/;

/** Whether the path is a file such as /etc/localtime, which every machine has. */
export function describesMachine(path: string): boolean {
  return hostPath(path) === null && DESCRIBES_MACHINE.test(path);
}

/** Returns the service's settings that escape, as its file has them. */
export function escapesOf(service: ServiceSpec): readonly string[] {
  const { image, options, volumes, dockerApi } = service;
  const {
    networkMode,
    pid,
    ipc,
    capAdd = [],
    devices = [],
    logging,
    postStart = [],
    preStop = [],
  } = options;
  return [
    image === null && "no image",
    dockerApi !== undefined && "the Docker API",
    [options, ...postStart, ...preStop].some(({ privileged }) => privileged) && "privileged",
    options.deviceCgroupRules?.[0] !== undefined && "device_cgroup_rules",
    ["host", "bridge", "default"].includes(networkMode ?? "") && `network_mode ${networkMode}`,
    pid === "host" && "pid host",
    ipc === "host" && "ipc host",
    logging && !LOCAL_LOGGING.includes(logging.driver) && `the log driver ${logging.driver}`,
    ...referencesOf(options).map(({ kind, name }) => kind === "container" && `container ${name}`),
    ...capAdd.map((name) => MACHINE_CAPABILITY.test(name) && `cap_add ${name}`),
    ...devices.map((device) => !GPU_DEVICE.test(device) && `the device ${device.split(":")[0]}`),
    ...networksOf(service).map((each) => needsEngine(each) && `the network ${each.name}`),
    ...volumes.map(mountEscape),
  ].filter((each) => typeof each === "string");
}

function mountEscape(mount: VolumeSpec): string | false {
  if (mount.kind === "named") return mount.shared && `the shared volume ${mount.name}`;
  if (mount.kind !== "bind" || describesMachine(mount.source)) return false;
  return (
    (leadsToMachine(mount.source) || (mount.shared && !mount.readOnly)) &&
    `the mount ${mount.source}`
  );
}

/** Whether the path has devices or sockets, and no data that could be copied. */
export function leadsToMachine(source: string): boolean {
  const path = hostPath(source);
  return path === null || WITH_SOCKETS.test(path);
}

/** Returns why these services of an isolated job may not run. A user can open a trial for them. */
export function escapeFault(
  { name: job, purpose, allowed }: ClonePlan,
  services: readonly ServiceSpec[],
): Fault | null {
  const found = services.filter((service) => escapesOf(service).length > 0);
  if (found.length === 0 || (purpose === "trial" && allowed.includes("outbound"))) return null;
  const lines = found.map((service) => `${service.name}: ${escapesOf(service).join(", ")}`);
  const names = found.map(({ name }) => name);
  const message = [`These services of ${job} cannot be isolated`, ...lines].join("\n  ");
  const hint =
    purpose === "trial"
      ? `If they may reach the real world, run \`orch job allow ${job} outbound\`.`
      : `Make the clone with \`${names.map((each) => `--without ${each}`).join(" ")}\`.`;
  return fault("invalid", message, hint, { job, services: names });
}
