import type { Condition } from "../../../contract/conditions.ts";
import type { CertificateView, DomainView, ProxyView } from "../../../contract/ingress.ts";
import { nodeSchema, type NodeView } from "../../../contract/nodes.ts";
import { LATENCY_BOUNDS_MS, type RouteCounts } from "../../../contract/requests.ts";
import type {
  KeptView,
  VolumeDataView,
  VolumeDetails,
} from "../../../contract/data/volume-data.ts";
import { sum } from "../../../lib/collections.ts";
import { routeName } from "../../../state/ingress/routes.ts";
import type { IngressSurvey } from "../ingress/survey.ts";
import { ROLLOUT_STATES, type ServiceFigures } from "./services.ts";
import type { ProofView } from "../../../contract/data/backups.ts";
import { MIRROR_STATES } from "../../../contract/data/volumes.ts";

/** A metric with one value for each thing. It is a counter if its name ends with `_total`. */
interface Metric<Thing> {
  readonly name: string;
  readonly help: string;
  /** Null if the metric does not apply to the thing, or if its value is not known. */
  readonly of: (thing: Thing) => number | boolean | null;
}

/** A metric with one series for each state, of which at most one is 1. */
interface StateMetric<Thing> {
  readonly name: string;
  readonly help: string;
  readonly states: readonly string[];
  readonly of: (thing: Thing) => string | null;
}

type Metrics<Thing> = readonly (Metric<Thing> | StateMetric<Thing>)[];

type Labelled = Pick<Condition, "subject" | "severity"> & { readonly code: string };

const CONDITION_METRIC: Metric<Labelled> = {
  name: "orch_condition",
  help: "1 for each condition that orch status shows. Critical ones and warnings are problems.",
  of: () => 1,
};

const SERVICE_METRICS: Metrics<ServiceFigures> = [
  {
    name: "orch_service_wanted_tasks",
    help: "Tasks that should run now. 0 if the service is stopped, complete or between two runs.",
    of: ({ wanted }) => wanted,
  },
  {
    name: "orch_service_running_tasks",
    help: "Wanted tasks that run. A task that waits for its restart does not count.",
    of: ({ running }) => running,
  },
  {
    name: "orch_service_healthy_tasks",
    help: "Running tasks that have passed their last health check, or have none.",
    of: ({ healthy }) => healthy,
  },
  {
    name: "orch_service_pending_tasks",
    help: "Tasks that wait for a node.",
    of: ({ pending }) => pending,
  },
  {
    name: "orch_service_failed_tasks",
    help: "Tasks of a batch service that have failed and are not tried again.",
    of: ({ kind, failed }) => (kind === "batch" ? failed : null),
  },
  {
    name: "orch_service_restarts_total",
    help: "Starts of a task after its first one. Each new manager counts from 0.",
    of: ({ restarts }) => restarts,
  },
  {
    name: "orch_service_rollout",
    help: "1 for the state of the rollout. failed: orch has rolled the last update back by itself.",
    states: ROLLOUT_STATES,
    of: ({ rollout }) => rollout,
  },
  {
    name: "orch_cron_last_success_timestamp_seconds",
    help: "When the last complete run ended. 0 if no run in the service's history is complete.",
    of: ({ cron }) => cron && cron.lastSuccessMs / 1_000,
  },
  {
    name: "orch_cron_last_run_failed",
    help: "1 if the last run that has ended has failed, was replaced, or has an unknown outcome.",
    of: ({ cron }) => cron && cron.hasFailed,
  },
];

function isGone({ status }: NodeView): boolean {
  return status === "down" || status === "left";
}

/** What a node has reported is left out while it is gone, because it is no longer current. */
function ifUp(of: Metric<NodeView>["of"]): Metric<NodeView>["of"] {
  return (node) => (isGone(node) ? null : of(node));
}

/** `down`: the names of the nodes that are gone. */
function nodeMetrics(down: ReadonlySet<string>): Metrics<NodeView> {
  return [
    {
      name: "orch_node_status",
      help: "1 for the status of the node, as in `orch node ls`.",
      states: nodeSchema.shape.status.unwrap().options,
      of: ({ status }) => status,
    },
    { name: "orch_node_manager", help: "1 for the manager.", of: ({ manager }) => manager },
    { name: "orch_node_voter", help: "1 for a voter.", of: ({ role }) => role === "voter" },
    {
      name: "orch_node_tasks",
      help: "Tasks on the node that have not ended.",
      of: ({ tasks }) => tasks,
    },
    {
      name: "orch_node_disk_pressure",
      help: "1 if a disk of the node is almost full.",
      of: ifUp(({ diskPressure }) => diskPressure !== null),
    },
    {
      name: "orch_node_degraded",
      help: "1 if the node works much worse than its peers.",
      of: ifUp(({ degradedSince }) => degradedSince !== undefined),
    },
    {
      name: "orch_node_engine_lost",
      help: "1 if the node's Docker engine has stopped answering.",
      of: ifUp(({ engineLostAt }) => engineLostAt !== null),
    },
    {
      name: "orch_node_overlay",
      help: "1 if the node carries the overlay.",
      of: ifUp(({ overlay }) => overlay?.status === "on"),
    },
    {
      name: "orch_node_broken_tunnels",
      help: "Nodes that are up, and to which the node's tunnel has no direct path.",
      of: ifUp(({ overlay }) =>
        overlay?.status === "on" ? overlay.unreachable.filter((to) => !down.has(to)).length : 0,
      ),
    },
  ];
}

const SURVEY_METRICS: Metrics<IngressSurvey> = [
  {
    name: "orch_ingress_known",
    help: "0 if this scrape lacks routes, certificates or proxies, because they could not be read.",
    of: ({ fault }) => fault === null,
  },
];

const ROUTE_METRICS: Metrics<DomainView> = [
  {
    name: "orch_route_served",
    help: "1 if the route has a proxy, a valid certificate and a healthy task.",
    of: ({ state }) => state === "serving",
  },
];

const CERTIFICATE_METRICS: Metrics<CertificateView> = [
  {
    name: "orch_certificate_expiry_timestamp_seconds",
    help: "When a certificate that serves a domain expires.",
    of: ({ expiresAt }) => Date.parse(expiresAt) / 1_000,
  },
  {
    name: "orch_certificate_renewal_timestamp_seconds",
    help: "When its renewal is due. Absent if orch does not renew it.",
    of: ({ renewsAt }) => (renewsAt === null ? null : Date.parse(renewsAt) / 1_000),
  },
];

const PROXY_METRICS: Metrics<ProxyView> = [
  {
    name: "orch_proxy_serving",
    help: "1 if the proxy of the node serves. Absent if the node is down, or is not to run one.",
    of: ({ state }) => state === "serving",
  },
];

function ingressLines(survey: IngressSurvey, nodes: readonly NodeView[]): readonly string[] {
  const { routes, page, proxies } = survey;
  const gone = new Set(nodes.filter(isGone).map(({ id }) => id));
  // Several routes may have one certificate, and a series must not come twice.
  const certificates = new Map(
    (page ? [...routes, page] : routes)
      .flatMap(({ state, certificate }) => (state === "off" ? [] : (certificate ?? [])))
      .map((certificate) => [`${certificate.source} ${certificate.name}`, certificate]),
  );
  return [
    ...lines(SURVEY_METRICS, [survey], () => ({})),
    ...lines(ROUTE_METRICS, routes, routeLabels),
    ...lines(CERTIFICATE_METRICS, [...certificates.values()], ({ name, source }) => ({
      certificate: name,
      source,
    })),
    ...lines(
      PROXY_METRICS,
      proxies.filter(({ node }) => !gone.has(node)),
      ({ node, name }) => ({ node, node_name: name }),
    ),
  ];
}

function routeLabels({ domain, path, job, service }: DomainView): Readonly<Record<string, string>> {
  return { domain, path, job_name: job, service };
}

const TRAFFIC_METRICS: Metrics<RouteCounts> = [
  {
    name: "orch_route_requests_total",
    help: "Requests that the node's proxy has answered. Absent before the first one.",
    of: ({ requests }) => requests,
  },
  {
    name: "orch_route_errors_total",
    help: "Those with a 5xx status, except 501 and 505, which any client can cause.",
    of: ({ errors }) => errors,
  },
];
const LATENCY = "orch_route_latency_seconds";

/** Each proxy has its own series, because a sum would fall whenever one of them is away. */
function* trafficLines(
  routes: readonly DomainView[],
  nodes: readonly NodeView[],
  counts: ReadonlyMap<string, readonly RouteCounts[]>,
): Iterable<string> {
  const views = new Map(routes.map((view) => [routeName(view), view]));
  const rows = nodes.flatMap(({ id, name }) =>
    (counts.get(id) ?? []).flatMap((row) => {
      const view = views.get(row.route);
      return view ? { ...row, labels: { ...routeLabels(view), node: id, node_name: name } } : [];
    }),
  );
  yield* lines<(typeof rows)[number]>(TRAFFIC_METRICS, rows, ({ labels }) => labels);
  yield `# HELP ${LATENCY} The time until the headers of the answer. It has no sum.`;
  yield `# TYPE ${LATENCY} histogram`;
  const bounds = [...LATENCY_BOUNDS_MS.map((ms) => ms / 1_000), "+Inf"];
  for (const { labels, buckets, requests } of rows) {
    const text = labelText(labels);
    for (const [at, bound] of bounds.entries())
      yield `${LATENCY}_bucket{${text},le="${bound}"} ${sum(buckets.slice(0, at + 1))}`;
    yield `${LATENCY}_count{${text}} ${requests}`;
  }
}

const VOLUME_METRICS: Metrics<VolumeDetails> = [
  { name: "orch_volume_size_bytes", help: "The last known size.", of: ({ bytes }) => bytes },
  {
    name: "orch_volume_wanted_copies",
    help: "Copies that its settings ask for.",
    of: ({ wantedCopies }) => wantedCopies,
  },
  {
    name: "orch_volume_copies",
    help: "Copies on other nodes that are up.",
    of: ({ copies }) => copies.filter(({ nodeStatus }) => nodeStatus !== "down").length,
  },
  {
    name: "orch_volume_pause_seconds",
    help: "How long the last capture has paused its services.",
    of: ({ pauseMs }) => (pauseMs === null ? null : pauseMs / 1_000),
  },
  {
    name: "orch_volume_operations",
    help: "Moves, copies, recoveries, backups, restores and deletions that have not ended.",
    of: ({ operations }) => operations.filter(({ finishedAt }) => finishedAt === null).length,
  },
];

const MIRROR_METRICS: Metrics<VolumeDetails> = [
  {
    name: "orch_volume_mirror",
    help: "1 for the state of the mirror. Only current means that the data has two disks.",
    states: MIRROR_STATES,
    of: ({ mirror }) => mirror?.state ?? null,
  },
  {
    name: "orch_volume_mirror_progress_ratio",
    help: "How far a mirror that catches up has come, from 0 to 1.",
    of: ({ mirror }) => (typeof mirror?.percent === "number" ? mirror.percent / 100 : null),
  },
];

const KEPT_METRIC: Metric<readonly KeptView[]> = {
  name: "orch_node_kept_bytes",
  help: "The size of the copies, captures and old data that the node keeps.",
  of: (rows) => sum(rows.map(({ bytes }) => bytes ?? 0)),
};

function momentMetric(kind: "copy" | "backup"): Metric<{ readonly at: string | null }> {
  return {
    name: `orch_volume_${kind}_timestamp_seconds`,
    help: `The ${kind} has all writes before this time.`,
    of: ({ at }) => (at === null ? null : Date.parse(at) / 1_000),
  };
}

const PROOF_METRICS: readonly Metric<ProofView>[] = [
  {
    name: "orch_job_backup_proven_timestamp_seconds",
    help: "When a verification of the job's backup last passed.",
    of: ({ provenAt }) => (provenAt === null ? null : Date.parse(provenAt) / 1_000),
  },
  {
    name: "orch_job_backup_proof_seconds",
    help: "How long that verification took.",
    of: ({ tookMs }) => (tookMs === null ? null : tookMs / 1_000),
  },
];

function volumeLabels({ job, name, slot }: VolumeDetails): Readonly<Record<string, string>> {
  return { job_name: job, volume: name, replica: String(slot) };
}

function dataLines({ volumes, kept }: VolumeDataView): readonly string[] {
  const copies = volumes.flatMap((volume) =>
    volume.copies.map(({ at, nodeName }) => ({
      at,
      labels: { ...volumeLabels(volume), node_name: nodeName },
    })),
  );
  const backups = volumes.flatMap((volume) =>
    volume.backups.map(({ at, target }) => ({ at, labels: { ...volumeLabels(volume), target } })),
  );
  const proofs = new Map(
    volumes
      .flatMap((volume) => volume.backups)
      .flatMap(({ proof, target }) =>
        proof ? [[`${proof.job} ${target}`, { ...proof, target }] as const] : [],
      ),
  );
  const groups = Map.groupBy(
    kept.filter(({ nodeStatus }) => nodeStatus !== "removed"),
    ({ node, kind }) => `${node} ${kind}`,
  );
  return [
    ...lines(VOLUME_METRICS, volumes, volumeLabels),
    ...lines(
      MIRROR_METRICS,
      volumes.filter(({ mirror }) => mirror),
      (volume) => ({
        ...volumeLabels(volume),
        node_name: volume.mirror?.nodeName ?? "",
      }),
    ),
    ...lines([momentMetric("copy")], copies, ({ labels }) => labels),
    ...lines([momentMetric("backup")], backups, ({ labels }) => labels),
    ...lines(PROOF_METRICS, [...proofs.values()], ({ job, target }) => ({ job_name: job, target })),
    ...lines([KEPT_METRIC], [...groups.values()], ([row]) =>
      row ? { node: row.node, node_name: row.nodeName, kind: row.kind } : {},
    ),
  ];
}

/** The metrics of a cluster in the text format of Prometheus, version 0.0.4. */
export function clusterMetricsText(
  services: readonly ServiceFigures[],
  nodes: readonly NodeView[],
  survey: IngressSurvey,
  conditions: readonly Labelled[] = [],
  data: VolumeDataView = { volumes: [], kept: [] },
  counts: ReadonlyMap<string, readonly RouteCounts[]> = new Map(),
): string {
  const down = new Set(nodes.filter(isGone).map(({ name }) => name));
  return [
    // Prometheus uses the label `job` itself.
    ...lines(SERVICE_METRICS, services, ({ job, service, kind }) => ({
      job_name: job,
      service,
      kind,
    })),
    ...lines(nodeMetrics(down), nodes, ({ id, name }) => ({ node: id, node_name: name })),
    ...ingressLines(survey, nodes),
    ...trafficLines(survey.routes, nodes, counts),
    ...dataLines(data),
    ...lines([CONDITION_METRIC], conditions, ({ subject, code, severity }) => ({
      kind: subject.kind,
      subject: subject.name,
      code,
      severity,
    })),
    "",
  ].join("\n");
}

function* lines<Thing>(
  metrics: Metrics<Thing>,
  things: readonly Thing[],
  labelsOf: (thing: Thing) => Readonly<Record<string, string>>,
): Iterable<string> {
  const labelled = things.map((thing) => ({ thing, labels: labelText(labelsOf(thing)) }));
  for (const metric of metrics) {
    const { name, help } = metric;
    yield `# HELP ${name} ${help}`;
    yield `# TYPE ${name} ${name.endsWith("_total") ? "counter" : "gauge"}`;
    for (const { thing, labels } of labelled) {
      const value = metric.of(thing);
      if ("states" in metric)
        for (const state of metric.states)
          yield `${name}{${labels},state="${state}"} ${Number(value === state)}`;
      else if (value !== null) yield `${name}{${labels}} ${Number(value)}`;
    }
  }
}

function labelText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([name, text]) => `${name}="${text.replaceAll(/["\\]/g, "\\$&").replaceAll("\n", "\\n")}"`)
    .join(",");
}
