import type { HistogramView } from "../../../lib/histogram.ts";
import { OLD_METRICS } from "../../../lib/old-names.ts";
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

interface Sample {
  readonly name: string;
  readonly type: "counter" | "gauge";
  readonly help: string;
  readonly value: number;
  readonly labels?: Readonly<Record<string, string>>;
}

/** The metrics of a node in the text format of Prometheus, version 0.0.4. */
export function metricsText(
  local: LocalView,
  counters: Readonly<Record<string, number>>,
  api: ApiCounters,
  histograms: Readonly<Record<string, HistogramView>>,
  ofProcess: readonly Sample[],
): string {
  const samples: Sample[] = [
    {
      name: "orch_build_info",
      type: "gauge",
      help: "Always 1; the labels name the version and the node.",
      value: 1,
      labels: { version: local.version, node: local.id, node_name: local.name },
    },
    ...raftSamples(local),
    ...Object.entries(api).map(([name, value]) => counter(`orch_api_${snakeCase(name)}`, value)),
    ...Object.entries(counters).map(([name, value]) => counter(`orch_${snakeCase(name)}`, value)),
    ...ofProcess,
  ];
  const seen = new Set<string>();
  const lines: string[] = [];
  for (const sample of samples.flatMap(withOldName)) {
    // Two counters can get the same metric name, because `snakeCase` replaces characters.
    // Prometheus accepts each metric only once.
    if (seen.has(sample.name) || !Number.isFinite(sample.value)) continue;
    seen.add(sample.name);
    lines.push(`# HELP ${sample.name} ${sample.help}`, `# TYPE ${sample.name} ${sample.type}`);
    lines.push(`${sample.name}${labelsText(sample.labels ?? {})} ${sample.value}`);
  }
  for (const [name, view] of Object.entries(histograms)) {
    lines.push(...histogramLines(`orch_${snakeCase(name)}_seconds`, view));
  }
  return `${lines.join("\n")}\n`;
}

function withOldName(sample: Sample): readonly Sample[] {
  const name = OLD_METRICS[sample.name];
  if (name === undefined) return [sample];
  return [sample, { ...sample, name, help: `The old name of ${sample.name}.` }];
}

function histogramLines(name: string, { buckets, count, sumMs }: HistogramView): string[] {
  return [
    `# HELP ${name} Duration in seconds.`,
    `# TYPE ${name} histogram`,
    ...buckets.map((bucket) => `${name}_bucket{le="${bucket.atMostMs / 1_000}"} ${bucket.count}`),
    `${name}_bucket{le="+Inf"} ${count}`,
    `${name}_sum ${sumMs / 1_000}`,
    `${name}_count ${count}`,
  ];
}

function raftSamples(local: LocalView): Sample[] {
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

function gauge(name: string, help: string, value: number): Sample {
  return { name: `orch_${name}`, type: "gauge", help, value };
}

function counter(name: string, value: number): Sample {
  const total = name.endsWith("_total") ? name : `${name}_total`;
  return { name: total, type: "counter", help: "Count since the node started.", value };
}

/** Turns a counter's name into a metric's name: "raft.messagesSent" becomes raft_messages_sent. */
export function snakeCase(name: string): string {
  return name
    .replaceAll(/([a-z0-9])([A-Z])/g, "$1_$2")
    .replaceAll(/[^A-Za-z0-9]+/g, "_")
    .toLowerCase();
}

function labelsText(labels: Readonly<Record<string, string>>): string {
  const pairs = Object.entries(labels).map(([name, value]) => {
    const escaped = value.replaceAll("\\", "\\\\").replaceAll("\n", "\\n").replaceAll('"', '\\"');
    return `${name}="${escaped}"`;
  });
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`;
}

/** Metrics of the process, with the names that Prometheus client libraries use. */
export function processSamples(): Sample[] {
  const cpu = process.cpuUsage();
  return [
    {
      name: "process_resident_memory_bytes",
      type: "gauge",
      help: "Resident memory in bytes.",
      value: process.memoryUsage.rss(),
    },
    {
      name: "process_cpu_seconds_total",
      type: "counter",
      help: "CPU time in seconds.",
      value: (cpu.user + cpu.system) / 1e6,
    },
    {
      name: "process_uptime_seconds",
      type: "gauge",
      help: "Seconds since the process started.",
      value: process.uptime(),
    },
  ];
}
