import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { SCRIPTS } from "../cli/completion/scripts.ts";
import { UNIT_NAME, unitText } from "../node/service/unit.ts";
import type { Build } from "../runtime/installation.ts";
import { git } from "./bundle.ts";
import type { Architecture } from "../cli/packages/package-file.ts";

interface DebianPlan {
  readonly build: Build;
  readonly architecture: Architecture;
  /** A self-contained installation, which is moved into the package. */
  readonly installation: string;
  /** A folder that does not exist yet, for the files of the package. */
  readonly tree: string;
  readonly file: string;
}

/** Writes the Debian package. It installs orch in /usr/lib/orch. */
export function writeDebianPackage(plan: DebianPlan): void {
  const place = (path: string): string => {
    mkdirSync(dirname(join(plan.tree, path)), { recursive: true });
    return join(plan.tree, path);
  };
  const files = {
    [`usr/lib/systemd/system/${UNIT_NAME}`]: unitText({
      launcher: "/usr/bin/orch",
      dataDir: "/var/lib/orch",
    }),
    "usr/share/bash-completion/completions/orch": SCRIPTS.bash,
    "usr/share/zsh/vendor-completions/_orch": SCRIPTS.zsh,
    "usr/share/fish/vendor_completions.d/orch.fish": SCRIPTS.fish,
  };
  renameSync(plan.installation, place("usr/lib/orch"));
  symlinkSync("../lib/orch/bin/orch", place("usr/bin/orch"));
  symlinkSync("../../../lib/orch/LICENSE", place("usr/share/doc/orch/copyright"));
  symlinkSync("../../../lib/orch/docs", place("usr/share/doc/orch/docs"));
  for (const [path, text] of Object.entries(files)) writeFileSync(place(path), text);
  writeFileSync(place("DEBIAN/control"), controlText(plan));
  for (const script of ["postinst", "prerm", "postrm"]) {
    const text = readFileSync(join(import.meta.dirname, "debian", script));
    writeFileSync(place(`DEBIAN/${script}`), text, { mode: 0o755 });
  }
  // Debian 12 and Ubuntu 22.04 read zstd, and it is many times faster than xz.
  const flags = ["--root-owner-group", "-Zzstd", "-z9"];
  execFileSync("dpkg-deb", [...flags, "--build", plan.tree, plan.file]);
}

function controlText({ build, architecture, tree }: DebianPlan): string {
  // apt compares versions, and the ids of builds have no order. The time of the commit gives one.
  const seconds = (build.commit && git("show", "--no-patch", "--format=%ct", build.commit)) ?? "0";
  const time = new Date(Number(seconds) * 1_000).toISOString().replaceAll(/\D/g, "").slice(0, 14);
  const sizeKib = Number.parseInt(execFileSync("du", ["-sk", tree], { encoding: "utf8" }));
  // Docker is only suggested: apt would install a recommended docker.io beside another engine.
  return `Package: orch
Version: ${build.release}+${time}.${build.id}
Architecture: ${architecture}
Maintainer: The orch project
Section: admin
Priority: optional
Installed-Size: ${sizeKib}
Depends: libc6 (>= 2.28), libgcc-s1, libstdc++6, conntrack, iproute2, iptables, kmod, nftables, wireguard-tools
Recommends: ca-certificates
Suggests: docker.io | docker-ce | podman, haproxy, wireguard-go
Description: container orchestrator with no special machines
 orch runs Compose files on a cluster of machines. Every node runs the same
 program. This package brings its own Node.js.
`;
}
