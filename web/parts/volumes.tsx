import type { VNode } from "preact";
import type { KeptView, OperationView, VolumeDetails } from "../../contract/data/volume-data.ts";
import type { JobSnapshotView } from "../../contract/data/snapshots.ts";
import type { VolumeView } from "../../contract/data/volumes.ts";
import type { Badged } from "../../contract/page.ts";
import { href } from "../address.ts";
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

type Volume = VolumeView & Partial<VolumeDetails>;

export function Volumes({ volumes }: { readonly volumes: readonly Volume[] | null }): VNode {
  return (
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
        ...(volumes?.some(({ mirror }) => mirror) && { Mirror }),
        Copies,
        Pause: ({ pauseMs = null }) => pauseMs !== null && `${pauseMs} ms`,
        Backups,
        Created: ({ createdAt }) => <Ago time={createdAt} />,
      }}
    />
  );
}

const MIRROR_TONES = {
  current: "good",
  "catching-up": "busy",
  none: "warn",
  unmounted: "bad",
} as const;

function Mirror({ mirror }: Volume): VNode | null {
  if (mirror === undefined) return null;
  const { state, nodeName, percent, message } = mirror;
  const text = state === "none" ? "one disk" : state + (percent === null ? "" : ` ${percent} %`);
  return (
    <div title={message}>
      {nodeName && <NodeLink name={nodeName} />} <Badge tone={MIRROR_TONES[state]} text={text} />
    </div>
  );
}

function Copies({ copies = [], wantedCopies = 0 }: Partial<VolumeDetails>): VNode {
  return (
    <div>
      {copies.map(({ nodeName, nodeStatus, generation, at }) => (
        <div key={nodeName + generation} class="copy">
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

function Backups({ backups = [] }: Partial<VolumeDetails>): VNode {
  return (
    <div>
      {backups.map(({ target, at, proof, onNode }) => (
        <div key={target}>
          {target} {at === null ? "never" : <Ago time={at} />}
          <div class="dim">
            {proof?.provenAt ? (
              <>
                proven <Ago time={proof.provenAt} /> in {Math.ceil((proof.tookMs ?? 0) / 1_000)} s
              </>
            ) : (
              "not proven"
            )}
            {proof?.omitted[0] && ` (without ${proof.omitted.join(", ")})`}
          </div>
          {proof?.failure && (
            <p class="notice bad">
              <Prose text={`The last verification has failed: ${proof.failure}`} />
            </p>
          )}
          {onNode && (
            <p class="notice warn">
              It is on a disk of {onNode}, and would be lost with that machine.
            </p>
          )}
        </div>
      ))}
      {backups.length === 0 && <span class="dim">none</span>}
    </div>
  );
}

export function Snapshots({
  rows,
}: {
  readonly rows: readonly Badged<JobSnapshotView>[] | null;
}): VNode {
  return (
    <Table
      of="snapshots"
      rows={rows}
      empty={<Prose text="There are no snapshots. `orch snapshot create` takes one." />}
      keyOf={({ id }) => String(id)}
      columns={{
        Snapshot: ({ id }) => <strong>{id}</strong>,
        Taken: ({ at }) => <Ago time={at} />,
        Version: ({ version }) => String(version),
        Kind: ({ isAutomatic }) => (isAutomatic ? "automatic" : "manual"),
        State: ({ badge }) => <Badge {...badge} />,
        Size: ({ bytes }) => size(bytes),
        Volumes: ({ volumes }) =>
          [...new Set(volumes.map((it) => `${it.shortName} on ${it.nodeName}`))].join(", "),
        Message: ({ lacking = [] }) => lacking[0] && `It lacks ${lacking.join(", ")}.`,
      }}
    />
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
          Operation: ({ kind, mirror }) => (mirror === "switch" ? mirror : kind),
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
