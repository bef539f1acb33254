import { hasSystemd, textOf } from "../service/systemd.ts";

/* The commands that install packages and control services on this machine. */

interface Family {
  readonly install: string;
  /** The packages whose names differ from those of Debian. */
  readonly names: Readonly<Record<string, string>>;
}

const APT = "apt-get update && apt-get install -y";
const COMMON = { conntrack: "conntrack-tools", "docker.io": "docker" };
const RPM = { ...COMMON, iproute2: "iproute", kernel: "kernel kernel-modules-extra" };
const DEBIAN: Family = {
  install: APT,
  names: { kernel: "linux-image-$(dpkg --print-architecture)" },
};

/** By the `ID` in /etc/os-release. */
const FAMILIES: ReadonlyMap<string, Family> = new Map([
  ["debian", DEBIAN],
  ["ubuntu", { install: APT, names: { kernel: "linux-generic" } }],
  ["fedora", { install: "dnf install -y", names: { ...RPM, "docker.io": "moby-engine" } }],
  ["rhel", { install: "dnf install -y", names: { ...RPM, "docker.io": "docker-ce" } }],
  ["amzn", { install: "yum install -y", names: RPM }],
  ["suse", { install: "zypper install -y", names: { ...COMMON, kernel: "kernel-default" } }],
  ["arch", { install: "pacman -S --needed --noconfirm", names: { ...COMMON, kernel: "linux" } }],
]);

/**
 * The command that installs packages, which are given by their names in Debian or as `kernel`. An
 * unknown distribution gets the command of Debian.
 */
export function installCommand(
  packages: readonly string[],
  osRelease: string = textOf("/etc/os-release") ?? "",
): string {
  const ids = ["ID", "ID_LIKE"].flatMap(
    (key) => new RegExp(`^${key}=["']?([^"'\n]*)`, "m").exec(osRelease)?.[1]?.split(" ") ?? [],
  );
  // Oracle Linux calls itself similar to Fedora, but has the packages of RHEL.
  const [family = DEBIAN] = ids.flatMap((id) => FAMILIES.get(id === "ol" ? "rhel" : id) ?? []);
  const names = new Set(packages.map((name) => family.names[name] ?? name));
  return `${family.install} ${[...names].join(" ")}`;
}

export function serviceCommand(verb: "start" | "restart", service: string): string {
  return hasSystemd() ? `systemctl ${verb} ${service}` : `service ${service} ${verb}`;
}
