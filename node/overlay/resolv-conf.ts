import type { ContainerSpec } from "../../runtime/engine.ts";

/**
 * Returns the /etc/resolv.conf of a container. As in Docker, the search domains and options come
 * from the service, or else from `machine`, the content of the machine's own file.
 */
export function resolvConf(
  nameServer: string,
  { dnsSearch, dnsOpt }: Pick<ContainerSpec["options"], "dnsSearch" | "dnsOpt">,
  machine: string,
): string {
  const lines = machine.split("\n").map((line) => line.trim().split(/\s+/));
  const wordsOf = (...keys: readonly string[]): string[][] =>
    lines.filter(([key = ""]) => keys.includes(key)).map((words) => words.slice(1));
  const search = (dnsSearch ?? wordsOf("search", "domain").at(-1) ?? []).filter(
    (domain) => domain !== ".",
  );
  const options =
    dnsOpt ??
    wordsOf("options")
      .flat()
      .filter((option) => !isNdots(option));
  return [
    `nameserver ${nameServer}`,
    ...(search.length === 0 ? [] : [`search ${search.join(" ")}`]),
    // With ndots:0, a resolver tries `db` before it appends a search domain.
    `options ${[...options, ...(options.some(isNdots) ? [] : ["ndots:0"])].join(" ")}`,
    "",
  ].join("\n");
}

function isNdots(option: string): boolean {
  return option.startsWith("ndots:");
}
