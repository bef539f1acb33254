import { isApiToken } from "../../../io/api-token.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Choice } from "../../client/choice.ts";
import { Client } from "../../client/client.ts";
import {
  readContextToken,
  removeContextToken,
  storeContextToken,
} from "../../client/context-token.ts";
import {
  changeContexts,
  checkContextName,
  contextNamed,
  type Contexts,
  LOCAL,
  putContext,
  readContexts,
  withHosts,
} from "../../client/contexts.ts";
import { type Endpoint, parseHost } from "../../client/endpoint.ts";
import { findChoice } from "../../client/endpoint-sources.ts";
import { type GlobalFlags, timeoutOf } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";

/** `orch context add NAME ADDRESS…`. Stores nothing unless all nodes are of one cluster. */
export async function contextAdd(
  name: string,
  addresses: readonly string[],
  flags: GlobalFlags,
): Promise<void> {
  checkContextName(name);
  const known = readContexts().contexts.find((each) => each.name === name);
  const variable = process.env["ORCH_TOKEN"] ?? "";
  const given = isApiToken(variable) ? variable : null;
  const endpoints = endpointsOf(addresses, given ?? (known ? readContextToken(known) : null));
  let cluster = known?.cluster;
  // One after the other, because each login may ask something.
  for (const endpoint of endpoints) {
    const found = await clusterOf(endpoint, timeoutOf(flags));
    cluster ??= found;
    if (found === cluster) continue;
    const message = `The node of ${endpoint.host} belongs to another cluster than the other nodes of ${name}`;
    const hint = `Give each cluster its own context. To start this one anew, run \`orch context rm ${name}\`.`;
    throw new OrchError(fault("wrong-cluster", message, hint));
  }
  const hosts = endpoints.map(({ host }) => host);
  const token = given === null ? null : { tokenFile: storeContextToken(name, given) };
  const all = changeContexts((before) => {
    const added = withHosts(before, name, hosts);
    if (cluster === undefined) return added;
    return putContext(added, { ...contextNamed(added, name), cluster, ...token });
  });
  const stored = token === null ? "" : ` Its token is in ${token.tokenFile}.`;
  const next = all.current === name ? "" : ` To use it, run \`orch context use ${name}\`.`;
  report(
    name,
    `The context ${name} has ${contextNamed(all, name).hosts.join(", ")}.${stored}${next}`,
    flags,
  );
}

/** `orch context use NAME` */
export function contextUse(name: string, flags: GlobalFlags): void {
  changeContexts((all) => ({
    ...all,
    current: name === LOCAL ? null : contextNamed(all, name).name,
  }));
  const where = name === LOCAL ? "this machine's node" : `the context ${name}`;
  report(name, `Commands now go to ${where}.`, flags);
  const choice = findChoice({});
  if (nameOf(choice) !== name) note(`Warning: For now, ${overrider(choice)} takes precedence.`);
}

/** `orch context ls` */
export function contextLs(flags: GlobalFlags): void {
  const all = readContexts();
  const choice = findChoice(flags);
  const rows = [{ name: LOCAL, hosts: [] }, ...all.contexts].map((each) => ({
    cluster: null,
    ...each,
    current: each.name === nameOf(choice),
  }));
  if (flags.json) return printJson(rows);
  if (flags.quiet) return rows.forEach(({ name }) => print(name));
  printTable(
    ["NAME", "CURRENT", "NODES"],
    rows.map(({ name, current, hosts }) => [
      name,
      current ? "*" : "",
      hosts.join(", ") || "this machine",
    ]),
  );
  if (nameOf(choice) !== (all.current ?? LOCAL))
    note(`For now, ${overrider(choice)} takes precedence over ${all.current ?? LOCAL}.`);
}

/** `orch context rm NAME [ADDRESS…]` */
export function contextRm(name: string, addresses: readonly string[], flags: GlobalFlags): void {
  if (name === LOCAL) throw usageError(`The context ${LOCAL} cannot be removed`);
  const hosts = endpointsOf(addresses, null).map(({ host }) => host);
  if (hosts.length > 0) {
    const all = changeContexts((before) => withoutHosts(before, name, hosts));
    return report(
      name,
      `The context ${name} has ${contextNamed(all, name).hosts.join(", ")}.`,
      flags,
    );
  }
  const wasCurrent = readContexts().current === name;
  changeContexts((all) => {
    const removed = contextNamed(all, name);
    const contexts = all.contexts.filter((each) => each !== removed);
    return { ...all, current: wasCurrent ? null : all.current, contexts };
  });
  removeContextToken(name);
  const next = wasCurrent ? " Commands now go to this machine's node." : "";
  report(name, `The context ${name} was removed.${next}`, flags);
}

function withoutHosts(all: Contexts, name: string, hosts: readonly string[]): Contexts {
  const context = contextNamed(all, name);
  const unknown = hosts.find((host) => !context.hosts.includes(host));
  if (unknown !== undefined)
    throw usageError(
      `The context ${name} has no ${unknown}`,
      `It has ${context.hosts.join(", ")}.`,
    );
  const left = context.hosts.filter((host) => !hosts.includes(host));
  if (left.length > 0) return putContext(all, { ...context, hosts: left });
  const hint = `To remove the whole context, run \`orch context rm ${name}\`.`;
  throw usageError(`The context ${name} would have no node`, hint);
}

function endpointsOf(addresses: readonly string[], token: string | null): readonly Endpoint[] {
  return addresses
    .flatMap((each) => each.split(","))
    .map((each) => parseHost(/^unix:|:\/\//.test(each) ? each : `ssh://${each}`, token));
}

async function clusterOf(endpoint: Endpoint, timeoutMs: number): Promise<string> {
  const client = new Client({ endpoints: [endpoint], timeoutMs, onConnected: () => undefined });
  // The upgrade of an old cluster may need a context.
  client.acceptsAnyRelease = true;
  try {
    return (await client.get("/healthz")).cluster;
  } finally {
    await client.close();
  }
}

/** The context that a choice stands for; null if it is none. */
function nameOf(choice: Choice): string | null {
  if (choice.kind === "context") return choice.context.name;
  return choice.kind === "local" ? LOCAL : null;
}

/** What keeps commands from the context that `orch context use` chose. */
function overrider(choice: Choice): string {
  if (choice.kind === "dev") return "a running `orch dev`";
  if (choice.kind !== "local") return choice.by;
  return process.env["ORCH_DATA_DIR"] ? "ORCH_DATA_DIR" : `the context ${LOCAL}`;
}

function report(name: string, text: string, { json, quiet }: GlobalFlags): void {
  if (json) printJson({ name });
  else if (quiet) print(name);
  else note(text);
}
