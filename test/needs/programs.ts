import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { attempt } from "../fixtures/switch.ts";

/** The programs that tests need, each with its Debian package. Only this file installs any. */

/** The slower suites install these before they start. The drills of CI need few others. */
const USUAL = {
  git: "git",
  "dpkg-deb": "dpkg",
  xz: "xz-utils",
  curl: "curl",
  rsync: "rsync",
  restic: "restic",
  setfattr: "attr",
  setfacl: "acl",
  strace: "strace",
  openssl: "openssl",
  chromium: "chromium",
  zsh: "zsh",
  fish: "fish",
  script: "bsdutils",
  setpriv: "util-linux",
  unshare: "util-linux",
  ip: "iproute2",
  prometheus: "prometheus",
  promtool: "prometheus",
  mypy: "mypy",
  pyflakes3: "pyflakes3",
  jq: "jq",
  python3: "python3",
} as const;

/** They install these too, unless they may not make the namespaces in which they run. */
const FOR_NAMESPACES = {
  dockerd: "docker.io",
  busybox: "busybox-static",
  sysctl: "procps",
  iptables: "iptables",
  nft: "nftables",
  wg: "wireguard-tools",
  "wireguard-go": "wireguard-go",
  conntrack: "conntrack",
  kmod: "kmod",
  ssh: "openssh-client",
  "/usr/sbin/sshd": "openssh-server",
  sudo: "sudo",
  haproxy: "haproxy",
  mmdebstrap: "mmdebstrap",
  "apt-ftparchive": "apt-utils",
  "mkfs.xfs": "xfsprogs",
  "mkfs.ext4": "e2fsprogs",
  "mkfs.btrfs": "btrfs-progs",
  socat: "socat",
  "qemu-storage-daemon": "qemu-system-common",
  "qemu-img": "qemu-utils",
  nbdkit: "nbdkit",
  nbdfuse: "libnbd-bin",
  "docker-registry": "docker-registry",
} as const;

/**
 * The first drill or benchmark that needs one of these installs it. No system test may need one,
 * because apt on a busy machine takes longer than a test may.
 */
export const RARE = {
  faketime: "faketime",
  lego: "lego",
  knotd: "knot",
  tcpdump: "tcpdump",
  "/usr/lib/python3/dist-packages/docker/client.py": "python3-docker",
  nginx: "nginx-light",
  "redis-server": "redis-server",
  pg_ctlcluster: "postgresql",
  wrk: "wrk",
  iperf3: "iperf3",
  tini: "tini",
  rootlesskit: "rootlesskit",
  slirp4netns: "slirp4netns",
  newuidmap: "uidmap",
  podman: "podman",
  catatonit: "catatonit",
  runc: "runc",
  "/usr/lib/podman/netavark": "netavark",
  "/usr/lib/podman/aardvark-dns": "aardvark-dns",
} as const;

export const PACKAGES = { ...USUAL, ...FOR_NAMESPACES, ...RARE } as const;
export type Program = keyof typeof PACKAGES;

/** Set after apt has failed, so that not every test file waits for the same failure. */
const APT_FAILED = "ORCH_TEST_APT_FAILED";

/** Where a program is; null if it is missing. */
export function pathOf(program: string): string | null {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  const path = folders.map((folder) => resolve(folder, program)).find((each) => existsSync(each));
  if (path === undefined) return null;
  // Images get busybox without libraries, so the one of the package `busybox` does not count.
  return program === "busybox" && attempt("ldd", path) ? null : path;
}

/** Installs what the slower suites need, as `install` does. */
export function installUsual(hasNamespaces: boolean): void {
  const wanted = Object.entries({ ...USUAL, ...(hasNamespaces ? FOR_NAMESPACES : {}) });
  install(wanted.filter(([program]) => pathOf(program) === null).map(([, name]) => name));
}

/** Names the packages and installs them. Does nothing without root or without apt. */
export function install(packages: readonly string[]): void {
  const canInstall = process.getuid?.() === 0 && pathOf("apt-get") !== null;
  if (packages.length === 0 || !canInstall || APT_FAILED in process.env) return;
  const names = [...new Set(packages)];
  process.stderr.write(`Installing Debian packages for the tests: ${names.join(" ")}\n`);
  // A new machine may have no package lists, or outdated ones.
  const apt = 'apt-get update; apt-get install -y --no-install-recommends "$@"';
  const script = ["prometheus", "knot", "docker-registry"]
    .filter((name) => names.includes(name))
    .reduce((inner, name) => withoutService(name, inner), apt);
  // Several test files may do this at the same time.
  const done = spawnSync("flock", ["/run/orch-test-apt.lock", "sh", "-c", script, "sh", ...names], {
    env: { ...process.env, DEBIAN_FRONTEND: "noninteractive" },
    encoding: "utf8",
  });
  if (done.status === 0) return;
  process.env[APT_FAILED] = "true";
  process.stderr.write(`apt failed:\n${done.error?.message ?? done.stdout + done.stderr}\n`);
}

/**
 * Debian starts and enables the service of a new package. This one would open a port to all. A unit
 * of that name that exists already is the developer's own, wherever its program is.
 */
function withoutService(unit: string, script: string): string {
  if (!existsSync("/run/systemd/system")) return script;
  const after = `systemctl unmask --runtime ${unit}; systemctl disable --now ${unit}`;
  const masked = `systemctl mask --runtime ${unit}; (${script}); code=$?; ${after}; exit $code`;
  return `if systemctl cat ${unit} >/dev/null 2>&1; then ${script}; else ${masked}; fi`;
}
