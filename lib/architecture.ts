/**
 * Each row has the names of one processor architecture: first Node's name, then the Docker
 * engine's, then other names that images and people use.
 */
const ARCHITECTURES: readonly (readonly [node: string, engine: string, ...others: string[]])[] = [
  ["x64", "x86_64", "amd64", "x86-64"],
  ["arm64", "aarch64", "arm64/v8"],
  ["arm", "armv7l", "armhf", "arm/v7", "armv6l"],
  ["ia32", "i686", "i386", "386", "x86"],
  ["ppc64", "ppc64le"],
  ["s390x", "s390x"],
  ["riscv64", "riscv64"],
];

/** Returns Node's name for an architecture, or the text itself if it is not known. */
export function nodeArchitecture(name: string): string {
  const lower = name.toLowerCase();
  return ARCHITECTURES.find((names) => names.includes(lower))?.[0] ?? name;
}

/** Returns the engine's name for an architecture, or the text itself if it is not known. */
export function engineArchitecture(name: string): string {
  return ARCHITECTURES.find((names) => names.includes(name))?.[1] ?? name;
}

const PLATFORMS: ReadonlyMap<string, string> = new Map([
  ["x64", "amd64"],
  ["arm", "arm/v7"],
  ["ia32", "386"],
  ["ppc64", "ppc64le"],
]);

/** Returns the platform of the images for a node's architecture, such as `linux/amd64`. */
export function platformFor(architecture: string): string {
  return `linux/${PLATFORMS.get(architecture) ?? architecture}`;
}

/**
 * Returns Node's name for the architecture of a platform such as `linux/arm/v7` or `amd64`. `own`
 * counts if the platform names none.
 */
export function architectureOf(platform: string | undefined, own = ""): string {
  const [first = "", second = first] = platform?.split("/") ?? [];
  return nodeArchitecture(second === "" || second === "linux" ? own : second);
}
