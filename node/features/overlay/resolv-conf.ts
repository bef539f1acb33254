import type { ContainerSpec } from "../../../runtime/engine.ts";

/** The DNS settings of the engine. An empty list means that it has none of that kind. */
export interface EngineDns {
  readonly servers: readonly string[];
  readonly search: readonly string[];
  readonly options: readonly string[];
}

/**
 * Returns the /etc/resolv.conf of a container. As in Docker, the search domains and options come
 * from the service, or else from the engine, or else from `machine`, the machine's own file.
 */
export function resolvConf(
  nameServer: string,
  service: Pick<ContainerSpec["options"], "dnsSearch" | "dnsOpt">,
  machine: string,
  engine?: EngineDns,
): string {
  const { dnsSearch = ifAny(engine?.search), dnsOpt = ifAny(engine?.options) } = service;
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

export function ifAny(list: readonly string[] | undefined): readonly string[] | undefined {
  return list?.length === 0 ? undefined : list;
}

function isNdots(option: string): boolean {
  return option.startsWith("ndots:");
}
