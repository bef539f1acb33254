import { commandOf, DEBIAN, familyOf } from "../../../lib/programs.ts";
import { hasSystemd, textOf } from "../systemd/systemd.ts";

/* The commands that install packages and control services on this machine. */

/**
 * The command that installs packages, which are given by their names in Debian or as `kernel`. An
 * unknown distribution gets the command of Debian.
 */
export function installCommand(
  packages: readonly string[],
  osRelease: string = textOf("/etc/os-release") ?? "",
): string {
  return commandOf(familyOf(osRelease) ?? DEBIAN, packages);
}

export function serviceCommand(verb: "start" | "restart", service: string): string {
  return hasSystemd() ? `systemctl ${verb} ${service}` : `service ${service} ${verb}`;
}
