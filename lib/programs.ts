/* The programs that orch installs on a machine, and their packages. See decision 0099. */

export const PROGRAM_NAMES = [
  "conntrack",
  "haproxy",
  "ip",
  "iptables",
  "keepalived",
  "lego",
  "nft",
  "nsenter",
  "restic",
  "rsync",
  "tar",
  "wg",
  "wireguard-go",
] as const;
export type Program = (typeof PROGRAM_NAMES)[number];

interface Row {
  /** As Debian names it. Each family lists the names that differ. */
  readonly package: string;
  /** A service that the package would start, although orch runs the program itself. */
  readonly unit?: string;
}

export const PROGRAMS: Readonly<Record<Program, Row>> = {
  conntrack: { package: "conntrack" },
  haproxy: { package: "haproxy", unit: "haproxy.service" },
  ip: { package: "iproute2" },
  iptables: { package: "iptables" },
  keepalived: { package: "keepalived", unit: "keepalived.service" },
  lego: { package: "lego" },
  nft: { package: "nftables" },
  nsenter: { package: "util-linux" },
  restic: { package: "restic" },
  rsync: { package: "rsync" },
  tar: { package: "tar" },
  wg: { package: "wireguard-tools" },
  "wireguard-go": { package: "wireguard-go" },
};

/** Distributions with the same package manager and the same names of packages. */
export interface Family {
  readonly install: string;
  /** The packages whose names differ from those of Debian. */
  readonly names: Readonly<Record<string, string>>;
  /** What must run before Docker can be installed. */
  readonly beforeDocker?: string;
}

export const APT = "apt-get update && apt-get install -y";
const COMMON = { conntrack: "conntrack-tools", "docker.io": "docker" };
const RPM = { ...COMMON, iproute2: "iproute", kernel: "kernel kernel-modules-extra" };
export const DEBIAN: Family = {
  install: APT,
  names: { kernel: "linux-image-$(dpkg --print-architecture)" },
};
const RHEL: Family = {
  install: "dnf install -y",
  names: { ...RPM, "docker.io": "docker-ce" },
  beforeDocker:
    "dnf install -y dnf-plugins-core && dnf config-manager --add-repo https://download.docker.com/linux/rhel/docker-ce.repo",
};

/** By the `ID` in /etc/os-release. */
const FAMILIES: ReadonlyMap<string, Family> = new Map([
  ["debian", DEBIAN],
  ["ubuntu", { install: APT, names: { kernel: "linux-generic" } }],
  ["fedora", { install: "dnf install -y", names: { ...RPM, "docker.io": "moby-engine" } }],
  ["rhel", RHEL],
  // Oracle Linux calls itself similar to Fedora, but has the packages of RHEL.
  ["ol", RHEL],
  ["amzn", { install: "yum install -y", names: RPM }],
  ["suse", { install: "zypper install -y", names: { ...COMMON, kernel: "kernel-default" } }],
  ["arch", { install: "pacman -S --needed --noconfirm", names: { ...COMMON, kernel: "linux" } }],
]);

/** `osRelease` is the text of /etc/os-release. Null for an unknown distribution. */
export function familyOf(osRelease: string): Family | null {
  const ids = ["ID", "ID_LIKE"].flatMap(
    (key) => new RegExp(`^${key}=["']?([^"'\n]*)`, "m").exec(osRelease)?.[1]?.split(" ") ?? [],
  );
  return ids.flatMap((id) => FAMILIES.get(id) ?? [])[0] ?? null;
}

/** The command that installs packages, which are given by their names in Debian or as `kernel`. */
export function commandOf(family: Family, packages: readonly string[]): string {
  const names = new Set(packages.map((name) => family.names[name] ?? name));
  const before = packages.includes("docker.io") ? (family.beforeDocker ?? []) : [];
  return [before, `${family.install} ${[...names].join(" ")}`].flat().join(" && ");
}
