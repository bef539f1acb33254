/** The settings for the socket of the Docker API. */
export const DOCKER_SETTINGS = [
  {
    flag: "docker-link",
    value: "PATH",
    many: false,
    help: "a second path for the socket of the Docker API, or none (default: /run/orch/docker.sock as root, unless the node is ephemeral)",
    fallback: (): string => "",
  },
  {
    flag: "docker-group",
    value: "GROUP",
    many: false,
    help: "let this group use the Docker API, which makes its members root on every node (default: none)",
    fallback: (): string => "",
  },
] as const;

export interface DockerSettings {
  /** The well-known path of the socket. Null if the node must not create it. */
  readonly link: string | null;
  /** The name or number of a group that may use the socket. */
  readonly group: string | null;
}

/** `one` returns the value of a flag, which is empty if the flag was not given. */
export function readDockerSettings(
  one: (flag: "docker-link" | "docker-group" | "ephemeral") => string,
  isRoot: boolean,
): DockerSettings {
  const usual = isRoot && one("ephemeral") !== "true" ? "/run/orch/docker.sock" : "none";
  const link = one("docker-link") || usual;
  const group = one("docker-group") || "none";
  return { link: link === "none" ? null : link, group: group === "none" ? null : group };
}
