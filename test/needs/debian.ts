import { createHash } from "node:crypto";
import { cached, FIND_ARCHIVE } from "./cache.ts";
import { need } from "./need.ts";

/** A Debian system, as the files of a server's disk or of an image. */
export interface DebianRecipe {
  readonly suite: "bookworm" | "trixie";
  /** What it has besides apt and the essential packages. */
  readonly packages: readonly string[];
  /** What apt can install later, from a repository on the system's own disk. */
  readonly offered?: readonly string[];
  /** A script that runs last, on this machine, in the system's root folder. */
  readonly finish: string;
}

/** Builds a system once for each recipe, and returns its root folder. Do not write to it. */
export function debianFolder(name: string, recipe: DebianRecipe): string {
  need("namespaces", "mmdebstrap", "apt-ftparchive");
  const { suite, packages, offered = [], finish } = recipe;
  // The repository also gets the installed packages, so that a test can remove and install them.
  const offer = `mkdir -p bin/srv/apt/partial
    chroot bin apt-get -qq update
    chroot bin apt-get -qq -o Dir::Cache::archives=/srv/apt install --download-only --reinstall \\
      --no-install-recommends ${[...packages, ...offered].join(" ")}
    (cd bin/srv/apt; apt-ftparchive packages . >Packages)
    echo 'deb [trusted=yes] file:/srv/apt ./' >bin/etc/apt/sources.list
    chroot bin apt-get -qq update`;
  const script = `${FIND_ARCHIVE}
    umask 022
    apt-config dump | grep -iE '^Acquire::(Check-Valid-Until|https?::Proxy)' >apt.conf || true
    unshare --mount mmdebstrap --variant=apt --aptopt="$PWD/apt.conf" --dpkgopt=force-unsafe-io \\
      --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \\
      --include=${packages.join(",")} ${suite} bin "deb $archive ${suite} main" >&2
    ${offered.length === 0 ? "" : offer}
    cd bin
    rm -f etc/apt/apt.conf.d/99mmdebstrap
    ${finish}`;
  const key = createHash("sha256").update(script).digest("hex").slice(0, 12);
  return cached(`${name}-${key}`, script, `Needs a Debian system for "${name}".`);
}
