import { editDistance } from "../../lib/suggest.ts";
import { PROTECTION_KEYS } from "../document/data-keys.ts";

/**
 * The keys of the Compose Specification by section: those that orch supports, and those it refuses.
 */

export interface SectionKeys {
  readonly supported: readonly string[];
  /**
   * Keys that orch knows but does not support. Each has a hint on what to write instead, or an
   * empty text if there is no hint.
   */
  readonly refused: Readonly<Record<string, string>>;
  /** Hints for unknown keys that belong elsewhere, or are easily confused. */
  readonly mistaken?: Readonly<Record<string, string>>;
}

function misplaced(keys: readonly string[], place: string): Readonly<Record<string, string>> {
  return Object.fromEntries(keys.map((key) => [key, `Move it into ${place}.`]));
}

/** Hints for the settings of an `x-orch` that stand beside it. */
function outsideOf(orch: SectionKeys): Readonly<Record<string, string>> {
  return { ...orch.mistaken, ...misplaced(orch.supported, "x-orch") };
}

function refused(
  keys: string,
  hints: Readonly<Record<string, string>> = {},
): Readonly<Record<string, string>> {
  const bare = keys.split(" ").filter((key) => key !== "");
  return { ...Object.fromEntries(bare.map((key) => [key, ""])), ...hints };
}

const MODELS =
  "It needs Docker Model Runner, which nodes do not have. Run the model's server as a service.";

export const TOP_X_ORCH: SectionKeys = {
  supported: [
    "data",
    "datacenters",
    "partition",
    "priority",
    "strategy",
    "rebalance",
    "replace_after",
    "workers",
    "tied",
  ],
  refused: {},
  mistaken: misplaced(PROTECTION_KEYS, "x-orch.data"),
};

export const TOP: SectionKeys = {
  supported: ["name", "services", "volumes", "networks", "configs", "secrets", "x-orch"],
  refused: { models: MODELS },
  mistaken: outsideOf(TOP_X_ORCH),
};

export const SERVICE_X_ORCH: SectionKeys = {
  supported: [
    "active",
    "canary",
    "data",
    "domain",
    "driver",
    "disk",
    "docker_api",
    "folders",
    "seeds",
    "swarm_name",
    "verify",
    "partition",
    "progress_deadline",
    "rebalance",
    "replace_after",
    "workers",
    "tied",
    "datacenters",
    "affinity",
    "type",
    "schedule",
    "deadline",
    "retries",
    "max_concurrent",
    "gpu",
    "priority",
    "strategy",
  ],
  refused: refused("shared"),
  mistaken: misplaced(PROTECTION_KEYS, "x-orch.data"),
};

const WINDOWS = "Only containers of Windows have it.";

/** The keys of a service, except those in options.ts, which go to the engine as they are. */
export const SERVICE: SectionKeys = {
  supported: [
    "image",
    "command",
    "entrypoint",
    "environment",
    "working_dir",
    "ports",
    "volumes",
    "networks",
    "links",
    "configs",
    "secrets",
    "restart",
    "deploy",
    "scale",
    "cpus",
    "mem_limit",
    "mem_reservation",
    "stop_grace_period",
    "pull_policy",
    "pull_refresh_after",
    "build",
    "attach",
    "develop",
    "healthcheck",
    "depends_on",
    "pre_start",
    "use_api_socket",
    "x-orch",
  ],
  refused: {
    cpu_count: WINDOWS,
    cpu_percent: WINDOWS,
    credential_spec: WINDOWS,
    isolation: WINDOWS,
    models: MODELS,
    provider:
      "A provider is a plugin of Docker Compose on your machine. Run it yourself, and pass its results in `environment`.",
  },
  mistaken: outsideOf(SERVICE_X_ORCH),
};

export const HOOK: SectionKeys = {
  supported: ["command", "user", "privileged", "working_dir", "environment"],
  refused: {},
};
export const PRE_START: SectionKeys = {
  supported: [...HOOK.supported, "image"],
  refused: {
    per_replica: "A step runs once for the service. Let the entrypoint do what each replica needs.",
  },
};

export const HEALTHCHECK: SectionKeys = {
  supported: [
    "test",
    "disable",
    "interval",
    "timeout",
    "retries",
    "start_period",
    "start_interval",
  ],
  refused: {},
};
export const DEPENDENCY: SectionKeys = {
  supported: ["condition", "required", "restart"],
  refused: {},
};

export const LOGGING: SectionKeys = { supported: ["driver", "options"], refused: {} };
export const ULIMIT: SectionKeys = { supported: ["soft", "hard"], refused: {} };
export const DEVICE: SectionKeys = {
  supported: ["source", "target", "permissions"],
  refused: {},
};
export const DEVICE_REQUEST: SectionKeys = {
  supported: ["driver", "count", "device_ids", "capabilities", "options"],
  refused: {},
};
export const BLKIO: SectionKeys = {
  supported: [
    "weight",
    "weight_device",
    "device_read_bps",
    "device_write_bps",
    "device_read_iops",
    "device_write_iops",
  ],
  refused: {},
};
export const BLKIO_WEIGHT: SectionKeys = { supported: ["path", "weight"], refused: {} };
export const BLKIO_RATE: SectionKeys = { supported: ["path", "rate"], refused: {} };

export const DEPLOY: SectionKeys = {
  supported: [
    "replicas",
    "mode",
    "labels",
    "resources",
    "restart_policy",
    "placement",
    "endpoint_mode",
    "update_config",
    "rollback_config",
  ],
  refused: {},
};

export const RESOURCES: SectionKeys = { supported: ["limits", "reservations"], refused: {} };
export const RESOURCE_LIMITS: SectionKeys = {
  supported: ["cpus", "memory", "pids"],
  refused: {},
};
export const RESERVATIONS: SectionKeys = {
  supported: ["cpus", "memory", "devices", "generic_resources"],
  refused: refused("", {
    pids: "Write deploy.resources.limits.pids.",
  }),
};
export const GENERIC_RESOURCE: SectionKeys = { supported: ["discrete_resource_spec"], refused: {} };
export const DISCRETE_RESOURCE: SectionKeys = { supported: ["kind", "value"], refused: {} };
export const X_ORCH_GPU: SectionKeys = { supported: ["share", "models"], refused: {} };
export const RESTART_POLICY: SectionKeys = {
  supported: ["condition", "delay", "max_attempts", "window"],
  refused: {},
};
export const PLACEMENT: SectionKeys = {
  supported: ["constraints", "preferences", "max_replicas_per_node"],
  refused: {},
};
export const AFFINITY: SectionKeys = { supported: ["expr", "weight"], refused: {} };
export const PREFERENCE: SectionKeys = { supported: ["spread"], refused: {} };
export const CANARY: SectionKeys = { supported: ["share", "for"], refused: {} };
export const ROLLOUT: SectionKeys = {
  supported: ["parallelism", "delay", "failure_action", "monitor", "max_failure_ratio", "order"],
  refused: {},
};

export const PORT: SectionKeys = {
  supported: ["target", "published", "protocol", "mode", "host_ip", "name", "app_protocol"],
  refused: {},
};

export const VOLUME: SectionKeys = {
  supported: [
    "type",
    "source",
    "target",
    "read_only",
    "consistency",
    "bind",
    "volume",
    "tmpfs",
    "image",
    "x-orch",
  ],
  refused: {},
  mistaken: misplaced(PROTECTION_KEYS, "x-orch"),
};
export const VOLUME_IMAGE: SectionKeys = { supported: ["subpath"], refused: {} };
export const VOLUME_BIND: SectionKeys = {
  supported: ["propagation", "create_host_path", "selinux", "recursive"],
  refused: {},
};
export const VOLUME_VOLUME: SectionKeys = {
  supported: ["nocopy", "subpath", "labels"],
  refused: {},
};
export const VOLUME_TMPFS: SectionKeys = { supported: ["size", "mode"], refused: {} };
export const TOP_VOLUME: SectionKeys = {
  supported: ["name", "driver", "driver_opts", "labels", "external", "x-orch"],
  refused: {},
  mistaken: misplaced(PROTECTION_KEYS, "x-orch"),
};
export const TOP_VOLUME_EXTERNAL: SectionKeys = { supported: ["name"], refused: {} };

const SECRET_PLUGIN =
  "Only Docker Swarm can ask such a plugin. Use `orch secret set` and `external: true`.";

/** A config or secret at the top of the file. */
export const TOP_FILE: SectionKeys = {
  supported: ["name", "external", "content", "content_base64", "labels", "x-orch"],
  refused: refused("", {
    driver: SECRET_PLUGIN,
    driver_opts: SECRET_PLUGIN,
    template_driver:
      "Its templates are programs in Go, which orch cannot run. Write `content` with `${VARIABLES}`.",
    file: "Only the CLI can read files. Run `orch run` with the Compose file, or write `content`.",
    environment:
      "Only the CLI can read variables. Run `orch run` with the Compose file, or write `content`.",
  }),
};
export const TOP_FILE_X_ORCH: SectionKeys = { supported: ["folder", "keep"], refused: {} };
/** A config or secret of a service, in the long form. */
export const FILE: SectionKeys = {
  supported: ["source", "target", "uid", "gid", "mode"],
  refused: {},
};

/** An entry of `x-orch.domain`, in the long form. */
export const ROUTE: SectionKeys = {
  supported: [
    ..."name path port redirect headers password allow strip_prefix sticky protocol".split(" "),
    ..."plain_http check reuse_connections requests_per_minute outage_page".split(" "),
  ],
  refused: {},
};

export const FOLDER: SectionKeys = { supported: ["source", "target", "content"], refused: {} };

export const SEED: SectionKeys = {
  supported: ["source", "path", "content", "fingerprint", "edition", "sender", "spared"],
  refused: {},
};

export const VOLUME_X_ORCH: SectionKeys = {
  supported: ["shared", "relative", "travel", "copy", "journal", "replicas", ...PROTECTION_KEYS],
  refused: {},
  mistaken: {
    data: "Write its keys directly in x-orch.",
    share:
      "Write `replicas: share` for one volume on one node, or `shared: true` for storage that all nodes reach.",
  },
};
export const DATA: SectionKeys = {
  supported: PROTECTION_KEYS,
  refused: {},
  mistaken: {
    copy: "Did you mean copies?",
    replicas: "Write it in x-orch of a volume or a mount.",
  },
};
export const ACTIVE: SectionKeys = { supported: ["test", "interval", "timeout"], refused: {} };

export const RECOVER: SectionKeys = { supported: ["after", "max_age"], refused: {} };

export const RECOVER_EMPTY: SectionKeys = { supported: ["start", "after"], refused: {} };

export const TOP_NETWORK: SectionKeys = {
  supported: [
    "name",
    "driver",
    "driver_opts",
    "external",
    "internal",
    "attachable",
    "enable_ipv4",
    "enable_ipv6",
    "ipam",
    "labels",
  ],
  refused: {},
};
export const IPAM: SectionKeys = { supported: ["driver", "options", "config"], refused: {} };
export const IPAM_POOL: SectionKeys = {
  supported: ["subnet", "ip_range", "gateway", "aux_addresses"],
  refused: {},
};
export const NETWORK: SectionKeys = {
  supported: [
    "aliases",
    "ipv4_address",
    "ipv6_address",
    "link_local_ips",
    "mac_address",
    "priority",
    "gw_priority",
    "interface_name",
    "driver_opts",
  ],
  refused: {},
};

/**
 * Returns the known key that a mistyped key most likely means, or null if none is similar enough.
 */
export function closest(key: string, known: readonly string[]): string | null {
  const bound = key.length <= 4 ? 1 : 2;
  let best: { readonly key: string; readonly distance: number } | null = null;
  for (const candidate of known) {
    if (Math.abs(candidate.length - key.length) > bound) continue;
    const distance = editDistance(key, candidate);
    if (distance <= bound && (best === null || distance < best.distance))
      best = { key: candidate, distance };
  }
  return best?.key ?? null;
}
