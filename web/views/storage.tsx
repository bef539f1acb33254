import type { VNode } from "preact";
import { href } from "../address.ts";
import { memory, size } from "../format.ts";
import { useRight } from "../live.ts";
import { Table } from "../parts/table.tsx";
import { Ago, Badge, NodeLink, Section } from "../parts/text.tsx";
import { Backups, Copies, Kept, Operations } from "../parts/volumes.tsx";
import type { ViewOf } from "./view.ts";

export function Storage({ volumes, images, operations = [], kept = [] }: ViewOf<"storage">): VNode {
  return (
    <>
      <h1>Storage</h1>
      <Section title="Volumes">
        <Table
          of="volumes"
          rows={volumes}
          empty="No service has data yet."
          keyOf={({ name, slot }) => `${name} ${slot}`}
          textOf={({ name, nodeName }) => `${name} ${nodeName}`}
          columns={{
            Volume: ({ name, shortName }) => <strong title={name}>{shortName ?? name}</strong>,
            Job: ({ job }) => <a href={href("jobs", job)}>{job}</a>,
            Replica: ({ slot }) => String(slot),
            Node: ({ nodeName }) => <NodeLink name={nodeName} />,
            Status: ({ isMissing, nodeStatus, tasks }) =>
              isMissing || nodeStatus !== "ready" ? (
                <Badge tone="bad" text={isMissing ? "missing" : `node ${nodeStatus}`} />
              ) : (
                <Badge
                  tone={tasks.length > 0 ? "good" : "idle"}
                  text={tasks.length > 0 ? "in use" : "unused"}
                />
              ),
            Size: ({ bytes }) => size(bytes),
            Copies,
            Pause: ({ pauseMs = null }) => pauseMs !== null && `${pauseMs} ms`,
            Backups,
            Created: ({ createdAt }) => <Ago time={createdAt} />,
          }}
        />
      </Section>
      {operations.length > 0 && <Operations rows={operations} />}
      {kept.length > 0 && <Kept rows={kept} />}
      {useRight("images") && <Images images={images} />}
    </>
  );
}

function Images({ images }: Pick<ViewOf<"storage">, "images">): VNode {
  return (
    <Section title="Images">
      <Table
        of="images"
        rows={images}
        empty="The nodes hold no images yet."
        keyOf={({ name, key, architecture }) => `${name} ${key} ${architecture}`}
        textOf={({ name, jobs, holders }) => [name, ...jobs, ...holders].join(" ")}
        columns={{
          Image: ({ name }) => <strong>{name}</strong>,
          Key: ({ key }) => <code class="bare">{key.slice("sha256:".length).slice(0, 12)}</code>,
          Size: ({ addedAt, storedBytes }) => addedAt && memory(storedBytes / 2 ** 20),
          Jobs: ({ jobs, isNeeded }) =>
            jobs.map((job) => (isNeeded ? job : `${job} (earlier)`)).join(", "),
          Holders: ({ holders, isPulled }) =>
            holders.join(", ") || (isPulled ? "only the registry" : "none"),
          Message: ({ message }) => message,
        }}
      />
    </Section>
  );
}
