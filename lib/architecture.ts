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
