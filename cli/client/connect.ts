import { OrchError } from "../../lib/errors.ts";
import { note } from "../output/output.ts";
import type { Choice } from "./choice.ts";
import { Client } from "./client.ts";
import { changeContexts, type Context, contextNamed, putContext } from "./contexts.ts";
import { chooseEndpoints, type Endpoint } from "./endpoint.ts";
import { findChoice, findEndpointSources } from "./endpoint-sources.ts";

/**
 * A client for the cluster that the flags, the variables or the current context choose. If the
 * command line does not show which cluster that is, the client says so when it has connected.
 */
export function clientFor(
  flags: Readonly<{ host?: string; context?: string; json?: boolean; quiet?: boolean }>,
  timeoutMs: number,
  { neverAsks = false }: { readonly neverAsks?: boolean } = {},
): Client {
  const choice = findChoice(flags);
  const endpoints = chooseEndpoints(findEndpointSources(choice));
  const say = flags.json === true || flags.quiet === true ? (): void => undefined : note;
  return new Client({
    endpoints,
    timeoutMs,
    neverAsks,
    onConnected: (endpoint, logins) => {
      for (const { message } of logins.faults) say(`Warning: ${message}`);
      const text = announcement(choice, endpoint);
      if (text !== null) say(text);
      if (choice.kind === "context")
        remember(choice.context, endpoint.host, logins.clusterOf(endpoint));
    },
  });
}

function announcement(choice: Choice, { devPid, host }: Endpoint): string | null {
  if (devPid !== null) {
    const instead = choice.kind === "dev" ? `, and not the context ${choice.instead}` : "";
    return `Using the cluster of \`orch dev\` (pid ${devPid})${instead}`;
  }
  if (choice.kind !== "context" || choice.by === "--context") return null;
  return `Using the context ${choice.context.name} (${host})`;
}

/**
 * Moves the host that answered to the front of its context, so that a dead node delays only one
 * command. Also stores the id of the cluster, if the context does not have it yet.
 */
function remember({ name, hosts, cluster }: Context, host: string, found: string | null): void {
  const learned = cluster === undefined && found !== null ? { cluster: found } : null;
  if (hosts[0] === host && learned === null) return;
  try {
    changeContexts((all) => {
      const now = contextNamed(all, name);
      if (!now.hosts.includes(host)) return all;
      return putContext(all, { ...learned, ...now, hosts: [...new Set([host, ...now.hosts])] });
    });
  } catch (error) {
    // The file may be read-only, which does not stop the command.
    if (!(error instanceof OrchError)) throw error;
  }
}
