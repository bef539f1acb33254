import { existsSync, readlinkSync, realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";

/**
 * This file finds the addresses of Docker engines. It does not import the Docker client, so that a
 * machine without Docker need not load that large module.
 */

/** Marks requests to the engine, so that a node notices if they come back to orch. */
export const LOOP_HEADER = "orch-to-engine";

/** The address on which an engine listens. */
export type EngineAddress =
  | { readonly kind: "socket"; readonly path: string }
  /** `certFolder` contains ca.pem, cert.pem and key.pem. Null means that TLS is not used. */
  | {
      readonly kind: "tcp";
      readonly host: string;
      readonly port: number;
      readonly certFolder: string | null;
    };

/**
 * Lists the addresses on which an engine may listen on this machine, the most likely one first. If
 * DOCKER_HOST is set, its address is the only one, as it is for the `docker` command. Otherwise the
 * list contains the sockets of Docker, rootless Docker, Docker Desktop and Podman. Throws OrchError
 * `engine-refused` if DOCKER_HOST is not valid. Sockets of orch itself are left out, and a
 * DOCKER_HOST that names one is ignored.
 */
export function engineAddresses(
  env: Readonly<Record<string, string | undefined>>,
): EngineAddress[] {
  const { DOCKER_HOST: host, HOME: home, XDG_RUNTIME_DIR: runtime } = env;
  const named = host === undefined || host === "" ? null : parseHost(host, env);
  if (named !== null && (named.kind === "tcp" || !leadsToOrch(named.path))) return [named];
  const paths = ["/var/run/docker.sock"];
  if (runtime !== undefined) paths.push(join(runtime, "docker.sock"));
  if (home !== undefined) paths.push(join(home, ".docker/run/docker.sock"));
  paths.push("/run/podman/podman.sock");
  if (runtime !== undefined) paths.push(join(runtime, "podman/podman.sock"));
  return paths.filter((path) => !leadsToOrch(path)).map((path) => ({ kind: "socket", path }));
}

const MAX_LINKS = 8;

/** Follows links one by one, because the socket of a node that starts does not exist yet. */
function leadsToOrch(path: string, linksLeft = MAX_LINKS): boolean {
  if (resolve(path).endsWith("/run/orch/docker.sock")) return true;
  const folder = dirname(path);
  if (basename(path) === "docker.sock" && existsSync(join(folder, "identity.key"))) return true;
  try {
    const next = resolve(realpathSync(folder), readlinkSync(path));
    return linksLeft > 0 && leadsToOrch(next, linksLeft - 1);
  } catch {
    return false;
  }
}

/** Says why `engineAddresses` may list no socket that exists. */
export function whyNoSocket(env: Readonly<Record<string, string | undefined>>): string {
  const path = env["DOCKER_HOST"]?.replace("unix://", "") || "/var/run/docker.sock";
  return leadsToOrch(path)
    ? `${path} belongs to orch itself, so set DOCKER_HOST to the engine's own socket`
    : "its socket does not exist";
}

export function nameOf(address: EngineAddress): string {
  return address.kind === "socket" ? address.path : `${address.host}:${address.port}`;
}

function parseHost(host: string, env: Readonly<Record<string, string | undefined>>): EngineAddress {
  if (host.startsWith("unix://")) return { kind: "socket", path: host.slice("unix://".length) };
  const match = /^(?:tcp|https?):\/\/(?<name>[^/:]+|\[[^\]]+\])(?::(?<port>\d+))?\/?$/u.exec(host);
  const name = match?.groups?.["name"];
  if (name === undefined) {
    throw new OrchError(
      fault(
        "engine-refused",
        `DOCKER_HOST is not a valid address: "${host}"`,
        "Write unix:///path/to/docker.sock or tcp://host:port.",
      ),
    );
  }
  const { DOCKER_TLS_VERIFY: verify, DOCKER_CERT_PATH: certPath, HOME: home } = env;
  const tls = host.startsWith("https:") || (verify !== undefined && verify !== "");
  const certFolder = tls ? (certPath ?? join(home ?? "/", ".docker")) : null;
  return {
    kind: "tcp",
    host: name,
    port: Number(match?.groups?.["port"] ?? (tls ? 2376 : 2375)),
    certFolder,
  };
}
