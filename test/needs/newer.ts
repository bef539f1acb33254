import { existsSync } from "node:fs";
import { join } from "node:path";
import { CACHE, cached, FIND_ARCHIVE } from "./cache.ts";
import { MissingNeed, need } from "./need.ts";
import { pathOf } from "./programs.ts";

/** Programs in other versions than the machine's own. Nothing is installed outside the cache. */

/**
 * A script that unpacks packages into `apt/files`. It asks the machine's own Debian archive for
 * another suite, with lists of its own.
 */
function unpack(suite: string, packages: string): string {
  return `${FIND_ARCHIVE}
  keys=/usr/share/keyrings/debian-archive-keyring.gpg
  mkdir -p apt/lists/partial apt/parts bin
  echo "deb [signed-by=$keys] $archive ${suite} main" >apt/sources.list
  get() {
    apt-get -qq -o "Dir::Etc::SourceList=$PWD/apt/sources.list" -o Acquire::Languages=none \\
      -o "Dir::Etc::SourceParts=$PWD/apt/parts" -o "Dir::State::Lists=$PWD/apt/lists" \\
      -o Dir::State::Status=/dev/null -o "Dir::Cache=$PWD/apt" -o APT::Sandbox::User=root "$@"
  }
  get update
  get download ${packages}
  for package in *.deb; do dpkg-deb --extract "$package" apt/files; done`;
}

const UNPACK_DOCKER = `${unpack("testing", "docker.io containerd")}
  mv apt/files/usr/sbin/docker* apt/files/usr/bin/containerd* bin/
  rm -r apt *.deb
  bin/dockerd --version`;

const UNPACK_DOCKER_CLI = `${unpack("testing", "docker-cli docker-buildx docker-compose")}
  mv apt/files/usr/bin/docker apt/files/usr/libexec/docker/cli-plugins bin/
  rm -r apt *.deb
  bin/docker --version`;

const UNPACK_PEBBLE = `${unpack("trixie", "pebble")}
  mv apt/files/usr/bin/pebble* bin/
  rm -r apt *.deb`;

const HAPROXY_LIBRARIES =
  "libc6 libssl3t64 libzstd1 libstdc++6 libjemalloc2 liblua5.4-0 libpcre2-8-0 libopentracing1 libopentracing-c-wrapper0t64";

/** It needs other libraries than Debian 12 has, so a script starts it with its own. */
const WRAP_HAPROXY = `
  mv apt/files/usr/lib/*-linux-gnu bin/lib
  mv apt/files/usr/sbin/haproxy bin/lib/
  printf '%s\\n' '#!/bin/sh' 'lib=\${0%/*}/lib' \\
    'exec "$lib"/ld-linux* --library-path "$lib" "$lib/haproxy" "$@"' >bin/haproxy
  chmod +x bin/haproxy
  rm -r apt *.deb
  bin/haproxy -v`;

const UNPACK_HAPROXY = `${unpack("trixie", `haproxy ${HAPROXY_LIBRARIES}`)}
  ${WRAP_HAPROXY} | grep 'version 3[.]0'`;

/** apt takes that of sid while experimental has none. */
const UNPACK_NEWEST_HAPROXY = `${unpack("sid", HAPROXY_LIBRARIES)}
  echo "deb [signed-by=$keys] $archive experimental main" >>apt/sources.list
  get update
  get -o APT::Default-Release=experimental download haproxy
  dpkg-deb --extract haproxy_*.deb apt/files
  ${WRAP_HAPROXY}`;

const UNPACK_OLDEST_HAPROXY = `${unpack("bullseye", "haproxy libssl1.1 liblua5.3-0")}
  cp -L apt/files/usr/lib/*-linux-gnu/lib*.so.* bin/
  mv apt/files/usr/sbin/haproxy bin/program
  printf '%s\\n' '#!/bin/sh' 'LD_LIBRARY_PATH=\${0%/*} exec "\${0%/*}/program" "$@"' >bin/haproxy
  chmod +x bin/haproxy
  bin/haproxy -v`;

/**
 * Returns a folder for the front of PATH, with `dockerd` and `containerd` of Debian's suite
 * `testing`. They work with the machine's own `runc`.
 */
export function newestDockerFolder(): string {
  need("dockerd", "dpkg-deb");
  return cached("dockerd", UNPACK_DOCKER, "Needs the Docker engine of Debian's suite testing.");
}

/** Returns a folder with `docker` of that suite, and with buildx and Compose in `cli-plugins`. */
export function newestDockerCliFolder(): string {
  need("dpkg-deb");
  return cached("docker-cli", UNPACK_DOCKER_CLI, "Needs the Docker CLI of Debian's suite testing.");
}

/** Returns a folder with the `usr` and `etc` of ufw and firewalld, for the machine's own Python. */
export function firewallsFolder(): string {
  need("dpkg-deb", "python3");
  const libraries =
    "python3-nftables python3-dbus python3-gi gir1.2-glib-2.0 libgirepository-1.0-1";
  const script = `${unpack("$VERSION_CODENAME", `ufw firewalld python3-firewall ${libraries}`)}
    cp -a apt/files/lib/ufw apt/files/usr/lib/
    policy=apt/files/usr/share/polkit-1/actions/org.fedoraproject.FirewallD1
    cp "$policy.server.policy.choice" "$policy.policy"
    mv apt/files/usr apt/files/etc bin/`;
  return cached("firewalls", script, "Needs ufw and firewalld of Debian.");
}

/** Returns a folder with `pebble` and `pebble-challtestsrv` of Debian 13, which have ARI. */
export function pebbleFolder(): string {
  need("dpkg-deb");
  return cached("pebble", UNPACK_PEBBLE, "Needs Pebble of Debian 13.");
}

/** Returns a folder for the front of PATH, with HAProxy 3.0 of Debian 13. */
export function haproxy3Folder(): string {
  need("dpkg-deb");
  return cached("haproxy-3", UNPACK_HAPROXY, "Needs HAProxy of Debian 13.");
}

/** Returns the path of the oldest or the newest HAProxy in Debian's archive. */
export function haproxyProgram(age: "oldest" | "newest"): string {
  need("dpkg-deb");
  const script = age === "oldest" ? UNPACK_OLDEST_HAPROXY : UNPACK_NEWEST_HAPROXY;
  return join(cached(`haproxy-${age}`, script, `Needs the ${age} HAProxy of Debian.`), "haproxy");
}

/** Returns the path of a program that runs with the machine's own libraries. */
export function debianProgram(
  program: "restic" | "lego",
  suite: "bullseye" | "bookworm" | "sid",
): string {
  need("dpkg-deb");
  const script = `${unpack(suite, program)}
    mv apt/files/usr/bin/${program} bin/
    bin/${program} --help`;
  const lack = `Needs ${program} of Debian's suite ${suite}.`;
  return join(cached(`${program}-${suite}`, script, lack), program);
}

/** Returns the path of one program of a package from conda-forge. */
function fromCondaForge(name: string, wanted: string, program: string, trial = "--help"): string {
  const lack = `Needs ${wanted} from conda-forge.`;
  if (!existsSync(join(CACHE, name)) && pathOf("micromamba") === null)
    throw new MissingNeed(`${lack} Install micromamba.`);
  const script = `
    micromamba create -qy -p "$PWD/conda" --override-channels -c conda-forge ${wanted}
    mkdir bin
    cp conda/bin/${program} bin/
    rm -r conda
    bin/${program} ${trial}`;
  return join(cached(name, script, lack), program);
}

/** Returns the path of the client of Docker 29, which Debian does not have. */
export function docker29Client(): string {
  return fromCondaForge("docker-29", "docker-cli=29", "docker");
}

/** Returns the path of an rclone that has `serve s3`, unlike that of Debian 12. */
export function rcloneProgram(): string {
  return fromCondaForge("rclone", "rclone", "rclone");
}

export function giteaProgram(): string {
  return fromCondaForge("gitea", "gitea", "gitea", "--version");
}

export function grpcurlProgram(): string {
  return fromCondaForge("grpcurl", "grpcurl", "grpcurl");
}

export function traefikProgram(): string {
  return fromCondaForge("traefik", "traefik", "traefik");
}

export function restic18Program(): string {
  return fromCondaForge("restic-18", "restic=0.18", "restic");
}
