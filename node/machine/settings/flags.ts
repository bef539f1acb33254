import { existsSync } from "node:fs";
import { homedir, hostname } from "node:os";
import { join } from "node:path";
import { fault, OrchError } from "../../../lib/errors.ts";
import { DEFAULT_DATACENTER } from "../../../state/nodes/node-record.ts";
import { MASS_FAILURE_PERCENT, REPLACE_AFTER_MS } from "../../core/timing.ts";

/** One setting. Its flag also names the variable `ORCH_<FLAG>` and the key in orch.yaml. */
export interface Setting {
  readonly flag: string;
  /** The name of the value in the help; null if the flag is a switch. */
  readonly value: string | null;
  readonly many: boolean;
  readonly help: string;
  readonly fallback: () => string;
}

export function isRoot(): boolean {
  return process.getuid?.() === 0;
}

export const DATA_DIR = {
  flag: "data-dir",
  value: "DIR",
  many: false,
  help: "folder for the node's data (default: /var/lib/orch as root, else ~/.local/share/orch)",
  fallback: () => (isRoot() ? "/var/lib/orch" : join(homedir(), ".local/share/orch")),
} as const satisfies Setting;

export const SETTINGS = [
  {
    flag: "name",
    value: "NAME",
    many: false,
    help: "name of the node (default: the machine's host name)",
    fallback: hostname,
  },
  {
    flag: "listen",
    value: "HOST:PORT",
    many: true,
    help: "address where other nodes reach this one: host:port or a multiaddr (default: 0.0.0.0:7400 and [::]:7400)",
    fallback: defaultListen,
  },
  {
    flag: "advertise",
    value: "HOST[:PORT]",
    many: true,
    help: "another address where nodes can reach this one, such as that of a router; the default port is that of --listen (default: none)",
    fallback: () => "",
  },
  {
    flag: "no-discovery",
    value: null,
    many: false,
    help: "do not look for other nodes on the local network (mDNS), and do not be found there",
    fallback: () => "false",
  },
  {
    flag: "api",
    value: "HOST:PORT",
    many: false,
    help: "address of the HTTP API without TLS; loopback only (default: 127.0.0.1:7401)",
    fallback: () => "127.0.0.1:7401",
  },
  {
    flag: "api-tls",
    value: "HOST:PORT",
    many: false,
    help: "also serve the API with TLS at this address, such as 0.0.0.0:7443, to callers with a token of `orch token create` (default: none)",
    fallback: () => "none",
  },
  {
    flag: "api-tls-cert",
    value: "FILE",
    many: false,
    help: "your own certificate for --api-tls, with its chain; the node notices a new one (default: none, which means the cluster's own)",
    fallback: () => "none",
  },
  {
    flag: "api-tls-key",
    value: "FILE",
    many: false,
    help: "the key of that certificate (default: none)",
    fallback: () => "none",
  },
  {
    flag: "docker-link",
    value: "PATH",
    many: false,
    help: "a second path for the socket of the Docker API, or none (default: /run/orch/docker.sock as root, unless the node is ephemeral)",
    fallback: () => "",
  },
  {
    flag: "docker-group",
    value: "GROUP",
    many: false,
    help: "let this group use the Docker API, which makes its members root on every node (default: none)",
    fallback: () => "",
  },
  DATA_DIR,
  {
    flag: "datacenter",
    value: "NAME",
    many: false,
    help: "where the machine is (default: dc1)",
    fallback: () => DEFAULT_DATACENTER,
  },
  {
    flag: "label",
    value: "K=V",
    many: true,
    help: "a label for placement constraints (default: none)",
    fallback: () => "",
  },
  {
    flag: "driver",
    value: "docker|process",
    many: false,
    help: "use only this runtime (default: Docker if an engine is found, and plain processes)",
    fallback: () => "",
  },
  {
    flag: "publish",
    value: "ADDRESS",
    many: false,
    help: "address on which the published ports of tasks listen (default: 0.0.0.0)",
    fallback: () => "0.0.0.0",
  },
  {
    flag: "port-range",
    value: "FIRST-LAST",
    many: false,
    // The range ends below the kernel's ephemeral ports (from 32768 on), because outgoing
    // connections use those.
    help: "host ports for tasks that do not name one (default: 20000-32000)",
    fallback: () => "20000-32000",
  },
  {
    flag: "no-overlay",
    value: null,
    many: false,
    help: "do not take part in the network between containers on different nodes",
    fallback: () => "false",
  },
  {
    flag: "overlay-range",
    value: "SUBNET",
    many: false,
    help: "only for init: the addresses of all containers and services (default: a free range such as 10.192.0.0/11)",
    fallback: () => "",
  },
  {
    flag: "no-vote",
    value: null,
    many: false,
    help: "never vote in the election of a manager",
    fallback: () => "false",
  },
  {
    flag: "no-worker",
    value: null,
    many: false,
    help: "run no tasks on this node",
    fallback: () => "false",
  },
  {
    flag: "replace-after",
    value: "TIME",
    many: false,
    help: "replace a voter by a standby when it has been away for this long, e.g. 30s or 2m (default: 30s)",
    fallback: () => `${REPLACE_AFTER_MS / 1000}s`,
  },
  {
    flag: "mass-failure-percent",
    value: "PERCENT",
    many: false,
    // If more than half of the nodes are lost at once, the network or the power has probably
    // failed. The remaining nodes could not run all the lost tasks anyway.
    help: "if a larger percentage of the nodes is lost at once, do not replace their tasks for 5 min; 100 turns this off (default: 50)",
    fallback: () => String(MASS_FAILURE_PERCENT),
  },
  {
    flag: "reserve-cpus",
    value: "CPUS",
    many: false,
    // Without this reserve, tasks that use all CPUs could keep this node from taking part in an
    // election.
    help: "CPUs to keep free for the operating system and orch (default: 0.2)",
    fallback: () => "0.2",
  },
  {
    flag: "reserve-memory",
    value: "SIZE",
    many: false,
    help: "memory to keep free for the operating system and orch, e.g. 512m (default: 256m)",
    fallback: () => "256m",
  },
  {
    flag: "gpus",
    value: "WHICH",
    many: false,
    help: "auto, exclusive (find them, and never give one away twice), uncounted, none, or a number and a model such as 4:A100 (default: auto)",
    fallback: () => "auto",
  },
  {
    flag: "generic-resource",
    value: "KIND=N|ID",
    many: true,
    help: "something that tasks can reserve: a number (licence=5) or one device (fpga=card0) (default: none)",
    fallback: () => "",
  },
  {
    flag: "min-free-disk",
    value: "SIZE",
    many: false,
    help: "take no new tasks with less free disk space; 0: no limit (default: auto, which is 2g or a tenth of a small disk)",
    fallback: () => "auto",
  },
  {
    flag: "image-budget",
    value: "SIZE",
    many: false,
    help: "disk space for the images that this node holds for the cluster; 0: hold none (default: auto, which is a fifth of the disk, or more if your own images in use need it)",
    fallback: () => "auto",
  },
  {
    flag: "log-max-age",
    value: "TIME",
    many: false,
    help: "keep the output of ended tasks for this long (default: 7d)",
    fallback: () => "7d",
  },
  {
    flag: "log-max-size",
    value: "SIZE",
    many: false,
    help: "disk space for the compressed output of ended tasks; 0: keep none (default: auto, which is 1g or a twentieth of a small disk)",
    fallback: () => "auto",
  },
  {
    flag: "ephemeral",
    value: null,
    many: false,
    help: "stop all tasks and delete the data folder when the node ends (for demos and tests)",
    fallback: () => "false",
  },
] as const satisfies readonly Setting[];

export type Flag = (typeof SETTINGS)[number]["flag"];

/** The error for a wrong setting. `flag` has no dashes. */
export function usage(flag: string, message: string, hint: string): OrchError {
  return new OrchError(fault("usage", `--${flag}: ${message}`, hint, { flag }));
}

/** A kernel without IPv6 cannot listen on `::`. */
export function defaultListen(): string {
  return existsSync("/proc/net/if_inet6") ? "0.0.0.0:7400,[::]:7400" : "0.0.0.0:7400";
}
