import { CDI_DEVICE, LOCAL_LOGGING } from "../schemas/services/options.ts";
import { GPU, isForGpus } from "../services/devices.ts";
import type { Hook, Options, OptionValues } from "../spec.ts";
import { flagNeed, nameNeed, type Need, PRIVILEGED } from "./grants.ts";
import { labelNeeds } from "./labels.ts";
import type { Neighbours } from "./neighbours.ts";
import { at, FREE, judge, type KeyedNeed, type Rules, when } from "./rules.ts";

/* The grants that the options of a container need. */

/** Docker gives these to every container. Careful files drop all, and add some of them again. */
const USUAL_CAPABILITIES: ReadonlySet<string> = new Set(
  "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT".split(
    " ",
  ),
);
/** Each container has its own values of these. */
const NAMESPACED_SYSCTL = /^(?:net\.|fs\.mqueue\.|kernel\.(?:msg|sem|shm))/;
/** Podman has more, such as `path`, which writes the output to any file of the machine. */
const LOCAL_LOGGING_OPTION =
  /^(?:max-(?:size|file|buffer-size)|compress|mode|tag|(?:labels|env)(?:-regex)?)$/;
const USUAL_CPU_SHARES = 1024;
const USUAL_IO_WEIGHT = 500;

export const PRIORITY: Need = flagNeed("priority");

const HOOK_RULES: Rules<Hook, null> = {
  command: FREE,
  user: FREE,
  privileged: (isSet) => when(isSet, PRIVILEGED),
  workingDir: FREE,
  environment: FREE,
};

const OPTION_RULES: Rules<Options, Neighbours, KeyedNeed> = {
  user: FREE,
  groupAdd: FREE,
  // networks.ts judges the names of a service.
  hostname: FREE,
  domainname: FREE,
  containerName: (name, _, neighbours) =>
    at("container_name", when(neighbours.isContainerNameTaken(name), aliasNeed(name))),
  labels: (labels) => at("labels", labelNeeds(labels)),
  // Runtimes take orders from them, such as the properties of a container's systemd unit.
  annotations: (all) => privileged("annotations", Object.keys(all).length > 0),
  init: FREE,
  tty: FREE,
  stdinOpen: FREE,
  readOnly: FREE,
  stopSignal: FREE,
  platform: FREE,
  runtime: (name) => at("runtime", when(name !== "runc", nameNeed("driver", name))),
  capAdd: (names) => at("cap_add", names.flatMap(capabilityNeeds)),
  capDrop: FREE,
  privileged: (isSet) => privileged("privileged", isSet),
  devices: (devices) => at("devices", devices.map(deviceNeed)),
  deviceCgroupRules: (rules) => privileged("device_cgroup_rules", rules.length > 0),
  deviceRequests: (requests) => at("gpus", requests.map(requestNeed)),
  securityOpt: (all) =>
    privileged("security_opt", !all.every((it) => /^no-new-privileges(?:[=:]true)?$/.test(it))),
  sysctls: (all) =>
    privileged("sysctls", !Object.keys(all).every((name) => NAMESPACED_SYSCTL.test(name))),
  ipc: (mode) => privileged("ipc", isOutside(mode)),
  pid: (mode) => privileged("pid", isOutside(mode)),
  uts: () => privileged("uts", true),
  cgroup: (mode) => privileged("cgroup", mode !== "private"),
  usernsMode: () => privileged("userns_mode", true),
  cgroupParent: () => privileged("cgroup_parent", true),
  networkMode: (mode) => at("network_mode", networkModeNeeds(mode)),
  volumesFrom: (sources) =>
    privileged(
      "volumes_from",
      sources.some((source) => source.startsWith("container:")),
    ),
  // On the engine's default bridge, a link copies the other container's environment.
  externalLinks: (_, { networkMode }) => privileged("external_links", networkMode !== undefined),
  postStart: (hooks) => at("post_start", hooks.flatMap(hookNeeds)),
  preStop: (hooks) => at("pre_stop", hooks.flatMap(hookNeeds)),
  // The containers of all jobs are on one bridge.
  macAddress: () => privileged("mac_address", true),
  extraHosts: FREE,
  dns: FREE,
  dnsSearch: FREE,
  dnsOpt: FREE,
  expose: FREE,
  tmpfs: FREE,
  logging: ({ driver, options }) =>
    LOCAL_LOGGING.includes(driver)
      ? privileged("logging", !Object.keys(options).every((it) => LOCAL_LOGGING_OPTION.test(it)))
      : at("logging", [nameNeed("driver", driver)]),
  ulimits: (all) =>
    priority(
      "ulimits",
      Object.keys(all).some((it) => /rtprio|nice/i.test(it)),
    ),
  shmSizeMib: FREE,
  pidsLimit: FREE,
  memswapLimitMib: FREE,
  memSwappiness: FREE,
  oomKillDisable: (isSet) => priority("oom_kill_disable", isSet),
  oomScoreAdj: (score) => priority("oom_score_adj", score < 0),
  cpuShares: (shares) => priority("cpu_shares", shares > USUAL_CPU_SHARES),
  cpuQuotaUs: FREE,
  cpuPeriodUs: FREE,
  cpuRtPeriodUs: () => priority("cpu_rt_period", true),
  cpuRtRuntimeUs: () => priority("cpu_rt_runtime", true),
  cpuset: FREE,
  blkio: ({ weight = 0, weightDevices = [] }) =>
    priority(
      "blkio_config",
      [{ weight }, ...weightDevices].some((each) => each.weight > USUAL_IO_WEIGHT),
    ),
  storageOpt: FREE,
};

export function optionNeeds(options: Options, neighbours: Neighbours): readonly KeyedNeed[] {
  return judge(OPTION_RULES, options, neighbours);
}

export function aliasNeed(name: string): Need {
  return nameNeed("alias", name.toLowerCase());
}

function privileged(key: string, isNeeded: boolean): readonly KeyedNeed[] {
  return at(key, when(isNeeded, PRIVILEGED));
}

function priority(key: string, isNeeded: boolean): readonly KeyedNeed[] {
  return at(key, when(isNeeded, PRIORITY));
}

function hookNeeds(hook: Hook): readonly Need[] {
  return judge(HOOK_RULES, hook, null);
}

/** `service:` names a service of the same job, whose own needs count too. */
function isOutside(mode: string): boolean {
  return mode === "host" || mode.startsWith("container:");
}

function networkModeNeeds(mode: string): readonly Need[] {
  if (mode === "none" || mode.startsWith("service:")) return [];
  if (mode.startsWith("container:")) return [PRIVILEGED];
  return [nameNeed("network", mode === "default" ? "bridge" : mode)];
}

function capabilityNeeds(written: string): readonly Need[] {
  const name = written.toUpperCase().replace(/^CAP_/, "");
  if (name === "ALL") return [PRIVILEGED];
  return when(!USUAL_CAPABILITIES.has(name), nameNeed("capability", name));
}

function deviceNeed(text: string): Need {
  const [device = ""] = CDI_DEVICE.test(text) ? [text] : text.split(":");
  return device.includes("..") ? PRIVILEGED : nameNeed("device", device);
}

/** Another driver, such as `cdi`, may give out any device. */
function requestNeed(request: OptionValues["deviceRequests"][number]): Need {
  return nameNeed("device", isForGpus(request) ? GPU : "*");
}
