import type { VNode } from "preact";
import type { KeptView, OperationView, VolumeDetails } from "../../contract/data/volume-data.ts";
import { duration, size } from "../format.ts";
import { Table } from "./table.tsx";
import { Ago, Badge, NodeLink, Prose, Section } from "./text.tsx";

const KINDS = {
  copy: "copy",
  left: "left behind",
  aside: "set aside",
  forgotten: "forgotten",
  work: "capture",
} as const;

export function Copies({ copies = [], wantedCopies = 0 }: Partial<VolumeDetails>): VNode {
  return (
    <div>
      {copies.map(({ nodeName, nodeStatus, generation, at }) => (
        <div key={nodeName + generation}>
          <NodeLink name={nodeName} />
          {nodeStatus === "down" && " (down)"} {at && <Ago time={at} />}
        </div>
      ))}
      {copies.length < wantedCopies && (
        <Badge tone="bad" text={`${wantedCopies - copies.length} missing`} />
      )}
      {copies.length + wantedCopies === 0 && <span class="dim">none</span>}
    </div>
  );
}

export function Backups({ backups = [] }: Partial<VolumeDetails>): VNode {
  return (
    <div>
      {backups.map(({ target, at, proof }) => (
        <div key={target}>
          {target} {at === null ? "never" : <Ago time={at} />}
          <div class="dim" title={proof?.failure ?? ""}>
            {proof?.provenAt ? (
              <>
                proven <Ago time={proof.provenAt} /> in {Math.ceil((proof.tookMs ?? 0) / 1_000)} s
              </>
            ) : (
              "never proven"
            )}
            {proof?.failure && ", last try failed"}
          </div>
        </div>
      ))}
      {backups.length === 0 && <span class="dim">none</span>}
    </div>
  );
}

export function Operations({ rows }: { readonly rows: readonly OperationView[] }): VNode {
  return (
    <Section title="Operations">
      <Table
        of="operations"
        rows={rows}
        keyOf={({ id }) => id}
        columns={{
          Data: ({ subject }) => <strong>{subject}</strong>,
          Operation: ({ kind }) => kind,
          Began: ({ createdAt }) => <Ago time={createdAt} />,
          Done: ({ progress }) =>
            progress &&
            size(progress.doneBytes) +
              (progress.totalBytes ? ` of ${size(progress.totalBytes)}` : ""),
          Left: ({ progress }) => progress?.leftMs && duration(progress.leftMs),
          Message: ({ message, failure, trouble }) => (
            <Prose text={[message].concat((failure ?? trouble)?.message ?? []).join(": ")} />
          ),
        }}
      />
    </Section>
  );
}

export function Kept({ rows }: { readonly rows: readonly KeptView[] }): VNode {
  return (
    <Section title="Kept data">
      <p class="dim">
        <Prose text="No service uses this data. `orch volume prune` deletes it." />
      </p>
      <Table
        of="kept data"
        rows={rows}
        keyOf={({ name, slot, node, generation }) => `${name} ${slot} ${node} ${generation}`}
        textOf={({ shortName, nodeName }) => `${shortName} ${nodeName}`}
        columns={{
          Volume: ({ shortName }) => <strong>{shortName}</strong>,
          Replica: ({ slot }) => String(slot),
          Node: ({ nodeName }) => <NodeLink name={nodeName} />,
          Kind: ({ kind, isBeingDeleted }) => (isBeingDeleted ? "being deleted" : KINDS[kind]),
          From: ({ at }) => at && <Ago time={at} />,
          Size: ({ bytes }) => size(bytes),
        }}
      />
    </Section>
  );
}
