import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { DebianFacts } from "../cli/packages/bundle-facts.ts";
import { unitText } from "../node/host/systemd/unit.ts";
import type { Build } from "../runtime/installation.ts";

const SCRIPTS = ["postinst", "prerm", "postrm"];

/** What a Debian package has besides the installation. */
export function debianFacts(build: Build): DebianFacts {
  return {
    control: controlText(build),
    unit: unitText({ launcher: "/usr/bin/orch", dataDir: "/var/lib/orch" }),
    scripts: Object.fromEntries(
      SCRIPTS.map((name) => [
        name,
        readFileSync(join(import.meta.dirname, "debian", name), "utf8"),
      ]),
    ),
  };
}

function controlText(build: Build): string {
  // apt compares versions, and the ids of builds have no order. The time of the source gives one.
  const time = build.sourceTime.replaceAll(/\D/g, "").slice(0, 14);
  // Docker is only suggested: apt would install a recommended docker.io beside another engine.
  return `Package: orch
Version: ${build.release}+${time}.${build.id}
Maintainer: The orch project
Section: admin
Priority: optional
Depends: libatomic1, libc6 (>= 2.28), libgcc-s1, libstdc++6, conntrack, iproute2, iptables, kmod, nftables, wireguard-tools
Recommends: ca-certificates, rsync
Suggests: docker.io | docker-ce | podman, haproxy, restic, wireguard-go
Description: container orchestrator with no special machines
 orch runs Compose files on a cluster of machines. Every node runs the same
 program. This package brings its own Node.js.
`;
}
