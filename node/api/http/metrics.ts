import type { HistogramView } from "../../../lib/histogram.ts";
import type { LocalView } from "../../../contract/local.ts";

/** Counters of the API since the node started. */
export interface ApiCounters {
  /** All requests, including those that could not be parsed. */
  requests: number;
  /**
   * Requests that were answered with a fault, including the requests counted in the next two
   * fields.
   */
  refused: number;
  /** Requests whose body or header exceeded its limit. */
  tooLarge: number;
  /** Requests without the right token, or from a web page of another site. */
  unauthorized: number;
}

/** A metric in the form of the Prometheus client's `getMetricsAsJSON`. */
interface Metric {
  readonly name: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly help: string;
  readonly values: readonly {
    readonly value: number;
    readonly labels?: Readonly<Record<string, string | number>>;
    readonly metricName?: string;
  }[];
}

/** The metrics of a node in the text format of Prometheus, version 0.0.4. */
export async function metricsText(
  local: LocalView,
  counters: Readonly<Record<string, number>>,
  api: ApiCounters,
  histograms: Readonly<Record<string, HistogramView>>,
  ofProcess: readonly Metric[],
): Promise<string> {
  const labels = { version: local.version, node: local.id, node_name: local.name };
  const all: Metric[] = [
    {
      ...gauge("build_info", "Always 1; the labels name the version and the node.", 1),
      values: [{ value: 1, labels }],
    },
    ...raftMetrics(local),
    ...Object.entries(api).map(([name, value]) => counter(`orch_api_${snakeCase(name)}`, value)),
    ...Object.entries(counters).map(([name, value]) => counter(`orch_${snakeCase(name)}`, value)),
    ...ofProcess,
    ...Object.entries(histograms).map(([name, view]) =>
      histogram(`orch_${snakeCase(name)}_seconds`, view),
    ),
  ];
  // Two counters can get the same name, because `snakeCase` replaces characters. The first is kept.
  const metrics = all
    .filter(({ values }) => values.every(({ value }) => Number.isFinite(value)))
    .map(({ values, ...metric }) => ({
      ...metric,
      aggregator: "first",
      values: values.map((one) => ({ labels: {}, ...one })),
    }));
  // A node whose metrics nobody reads never loads the library.
  const { AggregatorRegistry } = await import("@prometheus-io/client");
  const text = await AggregatorRegistry.aggregate([metrics]).metrics();
  return text.replaceAll("\n\n", "\n");
}

function histogram(name: string, { buckets, count, sumMs }: HistogramView): Metric {
  const metricName = `${name}_bucket`;
  const values = [
    ...buckets.map((one) => ({
      metricName,
      labels: { le: one.atMostMs / 1_000 },
      value: one.count,
    })),
    { metricName, labels: { le: "+Inf" }, value: count },
    { metricName: `${name}_sum`, value: sumMs / 1_000 },
    { metricName: `${name}_count`, value: count },
  ];
  return { name, type: "histogram", help: "Duration in seconds.", values };
}

function raftMetrics(local: LocalView): Metric[] {
  return [
    gauge("ready", "1 if the node has applied all committed entries.", Number(local.ready)),
    gauge("raft_leader", "1 on the manager, 0 on other nodes.", Number(local.role === "leader")),
    gauge("raft_has_leader", "1 if this node knows a manager.", Number(local.manager !== null)),
    gauge("raft_term", "Raft term.", local.term),
    gauge("raft_commit_index", "Last committed log index.", local.commitIndex),
    gauge("raft_applied_index", "Last applied log index.", local.appliedIndex),
    gauge(
      "raft_apply_lag",
      "Committed entries that this node has not applied yet.",
      local.commitIndex - local.appliedIndex,
    ),
    gauge("raft_log_entries", "Entries in the log.", local.log.entries),
    gauge("raft_snapshot_index", "Log index of the newest snapshot.", local.log.snapshotIndex),
    gauge(
      "raft_feature_level",
      "Feature level of the cluster, which decides what log entries may contain.",
      local.log.featureLevel,
    ),
    gauge("raft_last_index", "Last log index.", local.lastIndex),
    gauge("raft_voters", "Number of voters.", local.voters.length),
    gauge("raft_learners", "Number of standbys.", local.learners.length),
  ];
}

function gauge(name: string, help: string, value: number): Metric {
  return { name: `orch_${name}`, type: "gauge", help, values: [{ value }] };
}

function counter(name: string, value: number): Metric {
  const total = name.endsWith("_total") ? name : `${name}_total`;
  return {
    name: total,
    type: "counter",
    help: "Count since the node started.",
    values: [{ value }],
  };
}

/** Turns a counter's name into a metric's name: "raft.messagesSent" becomes raft_messages_sent. */
export function snakeCase(name: string): string {
  return name
    .replaceAll(/([a-z0-9])([A-Z])/g, "$1_$2")
    .replaceAll(/[^A-Za-z0-9]+/g, "_")
    .toLowerCase();
}

/** Metrics of the process, with the names that Prometheus client libraries use. */
export function processSamples(): Metric[] {
  const cpu = process.cpuUsage();
  return [
    {
      name: "process_resident_memory_bytes",
      type: "gauge",
      help: "Resident memory in bytes.",
      values: [{ value: process.memoryUsage.rss() }],
    },
    {
      name: "process_cpu_seconds_total",
      type: "counter",
      help: "CPU time in seconds.",
      values: [{ value: (cpu.user + cpu.system) / 1e6 }],
    },
    {
      name: "process_uptime_seconds",
      type: "gauge",
      help: "Seconds since the process started.",
      values: [{ value: process.uptime() }],
    },
  ];
}
