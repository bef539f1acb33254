import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Machines } from "../../test/fixtures/machines.ts";
import { debian, SHOP } from "../../test/fixtures/shop/images.ts";
import { need } from "../../test/needs/need.ts";
import { newestDockerCliFolder } from "../../test/needs/newer.ts";

/* A laptop with the shop's sources, far from three servers. */

export const ROUND_TRIP_MS = 40;
export const REGISTRY_PORT = 5000;
export const STEP_S = 900;
const MB = 1_000_000;

/**
 * Starts the machines, with a registry on the first server. If the laptop's link is limited, only
 * that registry has the base image. Returns how a script on the laptop begins, to find its tools.
 */
export async function openSite(
  machines: Machines,
  orch: string,
  baseMb: number,
  linkMbits: number,
): Promise<string> {
  need("docker-registry", "ssh", "/usr/sbin/sshd");
  const [laptop, first] = [machines.client, machines.at(1)];
  const tools = `${dirname(orch)}:${newestDockerCliFolder()}`;
  for (const { folder } of machines.all) {
    const settings = { "insecure-registries": [`${first.host}:${REGISTRY_PORT}`] };
    mkdirSync(join(folder, "etc"));
    writeFileSync(join(folder, "etc/daemon.json"), JSON.stringify(settings));
  }
  for (const machine of [laptop, ...machines.all]) await machine.powerOn();
  // With the usual value of this variable, Swarm would pull nothing.
  const pulling = "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=0";
  await Promise.all([laptop, ...machines.all].map((each) => each.startEngine("", pulling)));
  await openSsh(machines, tools);
  const relay = join(import.meta.dirname, "relay.ts");
  const way = `${first.host} ${ROUND_TRIP_MS} 22 ${REGISTRY_PORT}`;
  await laptop.daemon("relay", `env LINK_MBITS=${linkMbits} node ${relay} ${way}`);
  const storage = { filesystem: { rootdirectory: "registry" } };
  const config = { version: "0.1", storage, http: { addr: `:${REGISTRY_PORT}` } };
  await first.sh("cat >registry.yml", JSON.stringify(config));
  await first.daemon("registry", "docker-registry serve registry.yml");
  const prelude = `export PATH=$HOME/bin:${tools}:$PATH; exec 2>&1`;
  await laptop.sh(`${prelude}; cp -r ${SHOP}/app .; mkdir -p .docker
    ln -s ${newestDockerCliFolder()}/cli-plugins .docker/`);
  const isSlow = linkMbits < Infinity;
  const base = isSlow ? `127.0.0.1:${REGISTRY_PORT}/base` : "debian:13-slim";
  // The padding compresses by a quarter.
  const script = `${prelude}; mkdir base
    tar -c --numeric-owner -C ${debian()} . | docker import -c 'ENV PATH=/usr/sbin:/usr/bin' - plain
    lacking=$((${baseMb * MB} - $(du -sb ${debian()} | cut -f1)))
    head -c $((lacking > 0 ? lacking * 3 / 4 : 0)) /dev/urandom | base64 -w0 >base/padding
    printf '%s\\n' 'FROM plain' 'COPY padding /' >base/Dockerfile
    DOCKER_BUILDKIT=0 docker build -q -t ${base} base; rm -r base
    ${isSlow ? `docker push -q ${base}; docker system prune -af` : ""}`;
  await (isSlow ? first : laptop).sh(script, "", STEP_S);
  await laptop.sh(`${prelude}; ssh -o ConnectionAttempts=10 server true`);
  return prelude;
}

/** The laptop knows the first server as `server`. Its logins are shared, as Docker advises. */
async function openSsh(machines: Machines, tools: string): Promise<void> {
  const [laptop, first] = [machines.client, machines.at(1)];
  await laptop.sh(`ssh-keygen -q -t ed25519 -N '' -f key; mkdir bin
    printf '%s\\n' '#!/bin/sh' "exec $(command -v ssh) -F $HOME/ssh_config \\"\\$@\\"" >bin/ssh
    chmod +x bin/ssh
    printf '%s\\n' 'HostName 127.0.0.1' "IdentityFile $HOME/key" "UserKnownHostsFile $HOME/hosts" \\
      'StrictHostKeyChecking accept-new' 'ControlMaster auto' 'ControlPath /run/login' \\
      'ControlPersist 1h' >ssh_config`);
  await first.sh(`ssh-keygen -q -t ed25519 -N '' -f key; mkdir /run/sshd
    printf '%s\\n' "HostKey $HOME/key" 'AuthorizedKeysFile ${laptop.folder}/key.pub' \\
      'StrictModes no' "SetEnv HOME=$HOME PATH=${tools}:$PATH ORCH_DATA_DIR=$ORCH_DATA_DIR" >sshd_config
    /usr/sbin/sshd -f "$HOME/sshd_config"`);
}
