import { someInWords } from "../../lib/words.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { bindingOf, isNarrowed } from "../../state/ports/bindings.ts";
import { exposuresOf } from "../../state/ports/exposure.ts";
import { listensOnHost, workingPorts } from "../../state/ports/kept-ports.ts";
import { carries } from "../../state/overlay/membership.ts";
import { portName } from "../../state/overlay/rows.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import type { Notice } from "./notice.ts";

/** Before finalizing, no node can report its firewall. Afterwards, conditions name closed ports. */
export function firewallNotices(job: Job, state: ClusterState): readonly Notice[] {
  if (state.featureLevel >= 5) return [];
  const kept = new Set(
    state
      .tasksOfJob(job.name)
      .flatMap(workingPorts)
      .map((port) => `${port.node} ${portName(port)}`),
  );
  const all = exposuresOf(state, job, [...state.nodes.values()].filter(carries));
  return job.spec.services.flatMap((service): readonly Notice[] => {
    const { name } = service;
    const own = all.filter(({ owner }) => owner === `${job.name}.${name}`);
    if (own.length === 0 || listensOnHost(service)) return [];
    const { stays = [], obeys = [] } = Object.groupBy(own, (port) =>
      kept.has(`${port.node.id} ${portName(port)}`) ? "stays" : "obeys",
    );
    const nodesOf = (ports: typeof own): string =>
      someInWords([...new Set(ports.map(({ node }) => node.name))].toSorted());
    const ports = [...new Set(own.map(portName))];
    const parts = [
      ...(obeys.length > 0
        ? [`closes on ${nodesOf(obeys)} if ufw or firewalld denies it there`]
        : []),
      ...(stays.length > 0
        ? [`stays open on ${nodesOf(stays)}, where it passes the firewall`]
        : []),
    ];
    const hint = `To keep it open on every node, allow it there, as with \`ufw allow ${ports[0]}\`.`;
    const message = `its port ${someInWords(ports)} ${parts.join(", and ")}`;
    return [{ service: name, message, hint, ...(obeys.length > 0 && { closesPort: true }) }];
  });
}

export function bindingNotices(job: Job, state: ClusterState): readonly Notice[] {
  const live = state.tasksOfJob(job.name).filter((task) => !isTerminal(task.state));
  const { jobs, networks, nodes } = state;
  const around = {
    jobs,
    networks,
    nodes,
    homes: new Set(live.map(({ node }) => node)),
    isOpen: true,
  };
  return job.spec.services.flatMap((service): readonly Notice[] => {
    const binding = service.ports.length === 0 ? "all" : bindingOf(job.name, service, around);
    const closing = service.ports.filter((port) => isNarrowed(port, binding));
    if (closing.length === 0) return [];
    const ports = someInWords(closing.map(({ host, container }) => String(host ?? container)));
    const [what, step] =
      typeof binding === "string"
        ? ["closes, because all its networks are internal", "add a network that is not internal"]
        : [`answers only on ${binding.address}`, "write `0.0.0.0:` before the port"];
    const message = `the next \`orch run\` replaces its tasks, and then its port ${ports} ${what}`;
    return [
      { service: service.name, message, hint: `To keep it open, ${step}.`, closesPort: true },
    ];
  });
}
