import type { Difference } from "./step.ts";

/* The ways in which orch differs from the Swarm of Docker 20.10 on purpose. */

export const FILTER_ERROR: Difference = {
  how: '"invalid filter" begins with a small letter, as in newer versions of Docker.',
  lines: /^(- .*: I|\+ .*: i)nvalid filter 'color'$/,
};

export const OWN_BRIDGE: Difference = {
  how: "The engine has orch's bridge instead of `docker_gwbridge`.",
  lines: /^(- <short id> docker_gwbridge|\+ <short id> 0-orch-\w+) bridge local$/,
};

export const NO_VXLAN: Difference = {
  how: "A network has no VXLAN id and no gateway, because all networks share one WireGuard overlay.",
  lines: /^- \S+\.(vxlanid_list|Gateway) = |^\+ \.\d\.Options = \{\}$/,
};

export const NETWORK_FIELDS: Difference = {
  how: "A network has `EnableIPv4` as in newer versions of Docker, and its labels are never null.",
  lines: /^. \.\d\.(EnableIPv4 = \w+|Labels = (null|\{\}))$/,
};

export const INGRESS_VERSION: Difference = {
  how: "The network `ingress` has no version index, because it is not stored.",
  lines: /^. \.0\.NetworksAttachments\.0\.Network\.Version/,
};

export const MDNS_PORT: Difference = {
  how: "A port on which a program of a node listens cannot be published. orch itself uses 5353/udp.",
  lines: /^- (<id>|one|exit 0)$|^\+ (exit 1|stderr: .* cannot publish port 5353\/udp.*)$/,
};

export const UPDATE_DEFAULTS: Difference = {
  how: "Unless the client says otherwise, an update starts the new task first, and rolls back if it fails.",
  lines: /^- .*Config\.\w+ = "(stop-first|pause)"$|^\+ .*Config\.\w+ = "(start-first|rollback)"$/,
};

export const NO_PID: Difference = {
  how: "A task has the process id 0, because the cluster does not store it.",
  lines: /\.ContainerStatus\.PID = /,
};

export const OWN_LABELS: Difference = {
  how: "Containers also have labels that begin with `orch.`.",
  lines: /^\+ \.orch\./,
};

export const FAILURE_CAUSE: Difference = {
  how: "The message of a failed update names the cause instead of the task's id.",
  lines: /due to failure or early termination of task( <id>$|: \w)/,
};

export const PENDING_CAUSE: Difference = {
  how: 'After "no suitable node", orch names the constraint that excludes the nodes.',
  lines: /^. <id> waits\.1 \S+ Running Pending <time> ago "no suitable node \(/,
};

export const PORT_ONCE: Difference = {
  how: "A host port is listed once. Swarm lists it for IPv4 and for IPv6.",
  lines: /^. <short id> shop_proxy\.1 \S+ m1 Running Running <time> ago (,?\*:8443->80\/tcp)+$/,
};

export const GLOBAL_ON_PAUSED: Difference = {
  how: "A paused node still gets the tasks of global services, because its other tasks may need them.",
  lines: /^- 1\/1$|^\+ 2\/2$/,
};

export const MANAGER_PORT: Difference = {
  how: "Managers listen on port 7400 instead of 2377.",
  lines: /^- .*\.77\.1\d:2377"?$|^\+ .*\.77\.1\d:7400"?$/,
};

export const NO_PLUGINS: Difference = {
  how: "A node does not list the plugins of its engine. `docker info` on the node does.",
  lines: /^- (\S+\.Engine\.Plugins\.|(Plugins|Log|Network|Volume):)/,
};

export const NO_CERTIFICATES: Difference = {
  how: "There are no TLS data, because nodes have keys instead of certificates.",
  lines: /\.TLSInfo\b|^- (TLS Info:|TrustRoot:|Issuer .*|-+\w+ CERTIFICATE-+|([\w+/=]|<.*?>)*)$/,
};

export const WHOLE_MIB: Difference = {
  how: "The memory of a node is rounded down to whole MiB.",
  lines: /\.Resources\.MemoryBytes = \d{9}/,
};

export const NO_SWARM_SETTINGS: Difference = {
  how: "The cluster has no dates and no version index here, and none of Swarm's settings.",
  lines:
    /^. \.(\w+atedAt|Version|DataPathPort|SubnetSize|Spec\.(CAConfig|Dispatcher|Orchestration|Raft))\b/,
};

export const OWN_TOKEN: Difference = {
  how: "The token is that of `orch node join`.",
  lines: /^- (docker swarm join --token )?SWMTKN-|^\+ (docker swarm join --token )?orch/i,
};

export const LEAVE_HINT: Difference = {
  how: "The error suggests `orch node leave` instead of `docker swarm leave`.",
  lines: /This node is already part of a swarm\. Use "(docker swarm|orch node) leave"/,
};

export const NO_AUTHORITY: Difference = {
  how: "The CLI fails, because the cluster has no certificate authority.",
  lines: /^- |^\+ (exit 1|stderr: no CA information available)$/i,
};

export const PART_OF_NAME: Difference = {
  how: "The filter `name` also finds a part of a name, as Docker does only for local networks.",
  lines: /^\+ <short id> front overlay swarm$/,
};

export const REMOVED_JOB: Difference = {
  how: "The tasks of a removed job disappear. Swarm still lists them.",
  lines: /^- <short id> <id>\.\S+ \S+ m1 Complete Complete <time> ago$/,
};
export const QUICK_ROLLBACK: Difference = {
  how: "The CLI may end with `rollback completed`, because the rollback has no task to start.",
  lines: /^- verify: Service.* converged$|^\+ rollback: rollback completed$/,
};
export const SPARE_TASK: Difference = {
  how: "After a rollback, Swarm sometimes lists a stopped task of the version that works.",
  lines: /^- shop\/api:2 Shutdown$/,
};

export const VOLUME_USER: Difference = {
  how: "The refusal to remove a volume names the job that mounts it, and not a container.",
  lines: /^(- stderr: .*volume is in use|\+ stderr: .* is in use by user)/,
};
