import type { VNode } from "preact";
import type { JobDiffView } from "../../contract/jobs/history.ts";
import { Table } from "./table.tsx";

export function Diff({ diff }: { readonly diff: JobDiffView | null }): VNode {
  const rows = diff?.services.flatMap(({ service, change, keys }) =>
    change === "removed"
      ? [{ service, key: "the whole service", from: "present", to: null }]
      : keys.map((each) => ({ service, ...each })),
  );
  return (
    <Table
      of="differences"
      rows={rows ?? null}
      keyOf={({ service, key }) => `${service} ${key}`}
      columns={{
        Service: ({ service }) => service,
        Key: ({ key }) => <code class="bare">{key}</code>,
        Before: ({ from }) => from !== null && <del>{from}</del>,
        After: ({ to }) => to !== null && <ins>{to}</ins>,
      }}
    />
  );
}
