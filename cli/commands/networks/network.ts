import type { OpenPortView } from "../../../contract/overlay.ts";
import type { CommandContext } from "../../context.ts";
import { runningText } from "../../output/ended.ts";
import { note, paint, print, printJson, printTable } from "../../output/output.ts";
import { portsText } from "../../output/port-views.ts";
import { usageError } from "../../errors.ts";
import { managerOrLocal } from "../no-manager.ts";

const COLOURS = { ok: "green", failed: "red", skipped: "dim" } as const;

/** `orch service ls` */
export async function serviceLs(context: CommandContext): Promise<void> {
  const services = await managerOrLocal(context, "/v1/services", {});
  if (context.json) return printJson(services);
  if (context.quiet) return printNames(services);
  printTable(
    ["NAME", "ADDRESS", "HEALTHY", "PORTS", "NETWORKS"],
    services.map(({ name, address, endpointMode, ports, nodePorts, networks, ...counts }) => [
      name,
      endpointMode === "dnsrr" ? "dnsrr" : (address ?? "-"),
      runningText([counts]),
      portsText([
        ...ports.map((port) => ({ ...port, address: "*" })),
        ...nodePorts.map((port) => ({ ...port, address: "host" })),
      ]),
      networks.join(", ") || "-",
    ]),
  );
}

/** `orch network ls` */
export async function networkLs(context: CommandContext): Promise<void> {
  const networks = await managerOrLocal(context, "/v1/networks", {});
  if (context.json) return printJson(networks);
  if (context.quiet) return printNames(networks);
  printTable(
    ["NAME", "DRIVER", "INTERNAL", "SERVICES"],
    networks.map(({ name, driver, internal, services }) => [
      name,
      driver,
      internal ? "yes" : "no",
      services.map((service) => service.name).join(", "),
    ]),
  );
}

const REACH: Readonly<Record<OpenPortView["access"], string>> = {
  open: "everybody",
  passes: "everybody, despite #",
  limited: "those that # admits",
  closed: "nobody: closed by #",
  taken: "nobody: another program has it",
  unknown: "unknown",
};

/** `orch network ports` */
export async function networkPorts({ client, json }: CommandContext): Promise<void> {
  const all = await client.get("/v1/ports");
  if (json) return printJson(all);
  printTable(
    ["NODE", "PORT", "FOR", "REACHED BY", "TO OPEN IT"],
    all.map(({ node, ports, owner, access, firewall, command }) => [
      node,
      ports,
      owner,
      REACH[access].replace("#", firewall ?? ""),
      access === "closed" ? (command ?? "-") : "-",
    ]),
  );
  if (all.some(({ access }) => access === "unknown"))
    note(
      "Unknown: the node does not answer, or it has no overlay, so that the ports of containers pass its firewall.",
    );
}

/** `orch network filter JOB` */
export async function networkFilter({ client, json }: CommandContext, name: string): Promise<void> {
  const written = await client.write("POST /v1/jobs/{name}/filter-ports", { name });
  if (json) return printJson(written);
  note(`No port of ${name} is kept open. \`orch network ports\` shows who reaches them.`);
}

function printNames(items: readonly { readonly name: string }[]): void {
  for (const { name } of items) print(name);
}

/** `orch network inspect NAME` */
export async function networkInspect(context: CommandContext, name: string): Promise<void> {
  printJson(await managerOrLocal(context, "/v1/networks/{name}", { name }));
}

/** `orch network check FROM TO[:PORT]`. The exit code is 1 if a step fails. */
export async function networkCheck(
  { client, json, quiet }: CommandContext,
  from: string,
  to: string,
): Promise<void> {
  const [, name, port] = /^(\w[^:/\s]*)(?::([1-9]\d*))?$/.exec(to) ?? [];
  if (name === undefined || Number(port) > 65_535) {
    const hint = "Give a name with or without a TCP port, such as db or db:5432.";
    throw usageError(`Invalid destination "${to}"`, hint);
  }
  const check = await client.get("/v1/tasks/{id}/reach/{name}", { id: from, name, port });
  if (!check.ok) process.exitCode = 1;
  if (json) return printJson(check);
  for (const { step, result, message, hint } of quiet ? [] : check.steps) {
    print(paint(COLOURS[result], result.padEnd(9)), step.padEnd(12), message);
    if (hint !== "") note(`Hint: ${hint}`);
  }
}
