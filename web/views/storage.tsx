import type { VNode } from "preact";
import { memory } from "../format.ts";
import { useRight } from "../live.ts";
import { Table } from "../parts/table.tsx";
import { Section } from "../parts/text.tsx";
import { Kept, Operations, Volumes } from "../parts/volumes.tsx";
import type { ViewOf } from "./view.ts";

export function Storage({ volumes, images, operations = [], kept = [] }: ViewOf<"storage">): VNode {
  return (
    <>
      <h1>Storage</h1>
      <Section title="Volumes">
        <Volumes volumes={volumes} />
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
