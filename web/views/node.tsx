import type { VNode } from "preact";
import type { NodeView } from "../../contract/nodes.ts";
import { cores, duration, memory } from "../format.ts";
import { ActionButton } from "../parts/action.tsx";
import { EventTable, Findings, TaskTable } from "../parts/lists.tsx";
import { Ago, Badge, Facts, Section } from "../parts/text.tsx";
import { Usage } from "../parts/usage.tsx";
import { labelsOf, roleOf, shareOf } from "./nodes.tsx";
import type { ViewOf } from "./view.ts";

export function Node({ node, findings, tasks, events }: ViewOf<"node">): VNode {
  const { name, status, allocated, resources, joinedAt } = node;
  return (
    <>
      <div class="head">
        <h1>
          {name} <Badge {...node.badge} />
        </h1>
        <span class="dim">{roleOf(node)}</span>
        <div class="buttons">
          {(status === "draining" || status === "cordoned") && (
            <ActionButton action={{ kind: "undrain", node: name }} />
          )}
          {status !== "draining" && <ActionButton action={{ kind: "drain", node: name }} />}
        </div>
      </div>
      <Findings findings={findings} />
      <Facts
        facts={{
          "Not reached by": node.suspectedBy
            .map((each) => `${each.name} (${each.how} for ${duration(each.forMs)})`)
            .join(", "),
          "Reserved CPU": shareOf(allocated?.cpuMilli, resources?.cpuMilli, cores),
          "Reserved memory": shareOf(allocated?.memoryMib, resources?.memoryMib, memory),
          "Used disk": shareOf(node.usage?.diskMib, resources?.diskMib, memory),
          Drivers: node.driver,
          Datacenter: node.datacenter,
          Labels: labelsOf(node).join(", "),
          Addresses: node.addresses.join(", "),
          Overlay: overlayOf(node),
          Version: node.version,
          Joined: joinedAt && <Ago time={joinedAt} />,
        }}
      />
      <Usage of={name} />
      <Section title="Tasks">
        <TaskTable tasks={tasks} />
      </Section>
      <Section title="Latest events">
        <EventTable events={events} />
      </Section>
    </>
  );
}

function overlayOf({ overlay }: NodeView): string | null {
  if (overlay === null) return null;
  if (overlay.status === "off") return `off, because ${overlay.reason}`;
  const { subnet, unreachable } = overlay;
  return unreachable.length === 0
    ? subnet
    : `${subnet}, without a direct path to ${unreachable.join(", ")}`;
}
