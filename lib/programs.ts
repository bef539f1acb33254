/* The programs that orch installs, their lowest versions and their sources. See decision 0099. */

/** The programs of a mirror. */
export const MIRROR_PROGRAMS = [
  "qemu-storage-daemon",
  "nbdkit",
  "nbdfuse",
  "socat",
  "mkfs.xfs",
] as const;

/** Nodes below feature level 5 do not know these. */
export const LEVEL_5_PROGRAMS = ["git", "ssh", ...MIRROR_PROGRAMS] as const;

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
  ...LEVEL_5_PROGRAMS,
] as const;
export type Program = (typeof PROGRAM_NAMES)[number];

interface Row {
  /** As Debian names it. Each family lists the names that differ. */
  readonly package: string;
  /** A service that the package would start, although orch runs the program itself. */
  readonly unit?: string;
  /** The lowest version that works, and the argument with which the program prints its own. */
  readonly lowest?: { readonly version: string; readonly askWith: string };
}

export const PROGRAMS: Readonly<Record<Program, Row>> = {
  conntrack: { package: "conntrack" },
  git: { package: "git", lowest: { version: "2.31", askWith: "--version" } },
  haproxy: {
    package: "haproxy",
    unit: "haproxy.service",
    lowest: { version: "2.6", askWith: "-v" },
  },
  ip: { package: "iproute2" },
  iptables: { package: "iptables" },
  keepalived: {
    package: "keepalived",
    unit: "keepalived.service",
    lowest: { version: "2.1", askWith: "--version" },
  },
  // Debian's build does not know its version, so each provider is tried instead.
  lego: { package: "lego" },
  nft: { package: "nftables" },
  nsenter: { package: "util-linux" },
  restic: { package: "restic", lowest: { version: "0.12", askWith: "version" } },
  rsync: { package: "rsync", lowest: { version: "3.1.3", askWith: "--version" } },
  ssh: { package: "openssh-client" },
  tar: { package: "tar" },
  wg: { package: "wireguard-tools" },
  "wireguard-go": { package: "wireguard-go" },
  // Debian 13 has moved it from the first package to the second.
  "qemu-storage-daemon": {
    package: "qemu-system-common qemu-utils",
    lowest: { version: "7.2", askWith: "--version" },
  },
  nbdkit: { package: "nbdkit", lowest: { version: "1.32", askWith: "--version" } },
  nbdfuse: { package: "libnbd-bin" },
  socat: { package: "socat" },
  "mkfs.xfs": { package: "xfsprogs" },
};

/** Distributions with the same package manager and the same names of packages. */
export interface Family {
  readonly install: string;
  /** The packages whose names differ from those of Debian. */
  readonly names: Readonly<Record<string, string>>;
  /** What must run before Docker can be installed. */
  readonly beforeDocker?: string;
  /** Installs modules for the running kernel, which small images leave out. It needs no reboot. */
  readonly addModules?: string;
  /** Commands for programs that some releases lack, or have too old. Only a person runs them. */
  readonly elsewhere?: Readonly<Partial<Record<Program, string>>>;
}

const ARCHITECTURE = "$(uname -m | sed 's/x86_64/amd64/;s/aarch64/arm64/')";
/** These commands install the makers' own builds. */
const OWN_RELEASES: Readonly<Record<"lego" | "restic", string>> = {
  lego: `curl -fL https://github.com/go-acme/lego/releases/download/v4.35.2/lego_v4.35.2_linux_${ARCHITECTURE}.tar.gz | tar -xzo -C /usr/local/bin lego`,
  restic: `{ command -v bunzip2 || apt-get install -y bzip2 || dnf install -y bzip2; } && cd /usr/local/bin && curl -fL https://github.com/restic/restic/releases/download/v0.18.1/restic_0.18.1_linux_${ARCHITECTURE}.bz2 | bunzip2 >restic.new && chmod 755 restic.new && mv restic.new restic`,
};

export const APT = "apt-get update && apt-get install -y";
export const DNF = "dnf install -y";
const COMMON = { conntrack: "conntrack-tools", "docker.io": "docker", "openssh-client": "openssh" };
const RPM = {
  ...COMMON,
  iproute2: "iproute",
  kernel: "kernel kernel-modules-extra",
  libatomic1: "libatomic",
  "openssh-client": "openssh-clients",
  "qemu-system-common qemu-utils": "qemu-img",
  nbdkit: "nbdkit nbdkit-nbd-plugin",
  "libnbd-bin": "libnbd nbdfuse",
};
export const DEBIAN: Family = {
  install: APT,
  names: { kernel: "linux-image-$(dpkg --print-architecture)" },
};
const UBUNTU: Family = {
  install: APT,
  names: { kernel: "linux-generic" },
  elsewhere: {
    haproxy: `${APT} software-properties-common && add-apt-repository -y ppa:vbernat/haproxy-3.0 && apt-get install -y haproxy`,
  },
};
const FEDORA: Family = {
  install: DNF,
  names: { ...RPM, "docker.io": "moby-engine", lego: "golang-github-acme-lego" },
};
const RHEL: Family = {
  install: DNF,
  names: { ...RPM, "docker.io": "docker-ce" },
  beforeDocker:
    "dnf install -y dnf-plugins-core && dnf config-manager --add-repo https://download.docker.com/linux/rhel/docker-ce.repo",
  addModules: `${DNF} kernel-modules-extra-$(uname -r)`,
  elsewhere: {
    lego: OWN_RELEASES.lego,
    restic: `${DNF} https://dl.fedoraproject.org/pub/epel/epel-release-latest-$(rpm -E %rhel).noarch.rpm && ${DNF} restic`,
  },
};

/** By the `ID` in /etc/os-release. */
const FAMILIES: ReadonlyMap<string, Family> = new Map([
  ["debian", DEBIAN],
  ["ubuntu", UBUNTU],
  ["fedora", FEDORA],
  ["rhel", RHEL],
  // Oracle Linux calls itself similar to Fedora, but has the packages of RHEL.
  ["ol", RHEL],
  ["amzn", { install: "yum install -y", names: RPM }],
  [
    "suse",
    {
      install: "zypper install -y",
      names: { ...COMMON, kernel: "kernel-default", "openssh-client": "openssh-clients" },
    },
  ],
  [
    "arch",
    {
      install: "pacman -S --needed --noconfirm",
      names: { ...COMMON, kernel: "linux", libatomic1: "gcc-libs" },
    },
  ],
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

/** The hint that says how a person gets a version of the program that works. */
export function howToGet(program: Program, family: Family | null): string {
  const { package: name, lowest } = PROGRAMS[program];
  const wanted = lowest === undefined ? name : `${name} ${lowest.version} or later`;
  if (family === null) return `Install the package ${wanted} there.`;
  const usual = `Run \`${commandOf(family, [name])}\` there as root.`;
  const other = family.elsewhere?.[program];
  if (other !== undefined)
    return `If the distribution lacks ${wanted}, run \`${other}\` there as root. Otherwise \`${commandOf(family, [name])}\` is enough.`;
  return lowest === undefined
    ? usual
    : `${usual} If that gives no ${wanted}, upgrade the distribution.`;
}

/** The hint for work that needs a newer build than the distribution has. */
export function ownReleaseHint(program: "lego" | "restic"): string {
  return `For ${program}'s own release, run \`${OWN_RELEASES[program]}\` as root on each such node.`;
}

/** Finds the version in what a program says about itself. It is among the first three words. */
export function versionIn(output: string): string | null {
  return /^\S+ +(?:version )?v?(\d+(?:\.\d+)+)/.exec(output)?.[1] ?? null;
}

/** An unknown version gets the benefit of the doubt. */
export function isBefore(version: string | null, other: string): boolean {
  if (version === null) return false;
  const own = version.split(".").map(Number);
  const gaps = other.split(".").map((part, at) => (own[at] ?? 0) - Number(part));
  return (gaps.find((gap) => gap !== 0) ?? 0) < 0;
}
