import { paint, print } from "../output/output.ts";
import type { WrittenFile } from "./files.ts";
import { isDue, namesOf, type Plan } from "./plan.ts";
import type { ServicePlan } from "./service-plan.ts";

const WAYS = {
  "start-first": "starts in orch, then stops in Swarm",
  "stop-first": "stops in Swarm, then starts in orch",
  blocked: "cannot move",
  moved: "has moved",
  stays: "stays in Swarm, because it is a job that would run again",
} as const;

const RESULTS: Readonly<Record<WrittenFile["result"], string>> = {
  written: "written",
  unchanged: "unchanged",
  kept: "kept, although it differs from the Swarm. Remove it to get a new one.",
};

function wayOf(service: ServicePlan): keyof typeof WAYS {
  if (!isDue(service)) return service.state === "moved" ? "moved" : "stays";
  if (service.obstacles.length > 0) return "blocked";
  return service.move?.stopsFirst === true ? "stop-first" : "start-first";
}

/** What --json prints. */
export function planView(plan: Plan, files: readonly WrittenFile[]): object {
  return {
    machines: plan.machines.map(({ hostname, node, labels, action, notes }) => ({
      hostname,
      node: node?.name ?? null,
      labels,
      action,
      notes,
    })),
    services: plan.chosen.map((service) => {
      const { name, stack, notes, obstacles } = service;
      return { name, stack, way: wayOf(service), notes, obstacles };
    }),
    groups: plan.groups.map((group) => group.map(({ name }) => name)),
    networks: plan.networks.map(({ Name }) => Name),
    configs: plan.configs.map(({ Spec }) => Spec.Name),
    secrets: plan.secrets.map(({ Spec }) => Spec.Name),
    notes: plan.notes,
    files,
  };
}

export function printPlan(plan: Plan, files: readonly WrittenFile[]): void {
  const sections = {
    Machines: plan.machines.flatMap(({ hostname, node, labels, action, notes }) => [
      `${hostname} ${node === null ? "has no node of orch" : `is the node ${node.name}`}`,
      ...Object.entries(node === null ? {} : labels).map(
        (label) => `  It gets the label ${label.join("=")}.`,
      ),
      ...(action === null ? [] : [`  It will be ${action}ed, as in Swarm.`]),
      ...notes.map((line) => `  ${line}`),
    ]),
    Services: plan.chosen.flatMap((service) => [
      `${service.name} ${WAYS[wayOf(service)]}${service.state === "moving" ? " (its move has begun)" : ""}`,
      ...[...service.obstacles, ...service.notes].map((line) => `  ${line}`),
    ]),
    "Services that move together": plan.groups.filter((group) => group.length > 1).map(namesOf),
    "Networks to create": plan.networks.map(({ Name }) => Name),
    "Configs to copy": plan.configs.map(({ Spec }) => Spec.Name),
    "Secrets that you must give, because Swarm does not give them out": plan.secrets.map(
      ({ Spec }) => Spec.Name,
    ),
    "What to expect": plan.notes,
    "Compose files": files.map(({ path, result }) => `${path}: ${RESULTS[result]}`),
  };
  for (const [title, lines] of Object.entries(sections)) {
    if (lines.length === 0) continue;
    print(paint("bold", `${title}:`));
    for (const line of lines) print(`  ${line}`);
    print();
  }
}
