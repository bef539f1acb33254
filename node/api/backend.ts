import type { DoctorView } from "../../contract/doctor.ts";
import type { LookForCompose } from "../features/volumes/compose-looks.ts";
import type { ProgramView } from "../../contract/programs.ts";
import type { Program } from "../../lib/programs.ts";
import type { NodeUpgradeView, UpgradeOrder } from "../../contract/upgrade.ts";
import type { HistogramView } from "../../lib/histogram.ts";
import type { Request, Response } from "../core/request.ts";
import type { LocalView } from "../../contract/local.ts";
import type { TaskStatsView, TaskView } from "../../contract/tasks.ts";
import type { ApiTls } from "../features/api-tls/api-tls.ts";
import type { ApiAuthority } from "../features/api-tls/authority.ts";
import type { Catalog } from "../features/artifacts/catalog.ts";
import type { Uploads } from "../features/artifacts/uploads.ts";
import type { ImageResolver } from "../features/images/resolver.ts";
import type { Ingress } from "../features/ingress/ingress.ts";
import type { EditsAnswer, EditsAsked } from "../features/artifacts/edits/request.ts";
import type { LookAtPaths } from "../features/volumes/path-looks.ts";
import type { ClusterMetrics } from "../features/metrics/cluster-metrics.ts";
import type { OverlayInspector } from "../features/overlay/inspection/inspector.ts";
import type { Asker, NamedNode } from "../network/peers/request.ts";
import type { BackupSecrets } from "../features/streams/backup.ts";
import type { FedEvent } from "../features/streams/events.ts";
import type { OpenFiles } from "../features/files/volume-files.ts";
import type { OpenChannel } from "../features/streams/task-channels.ts";
import type { ClusterOutput } from "../features/output/output.ts";
import type { TaskLogs } from "../features/output/task-logs.ts";
import type { TaskPorts } from "../features/streams/task-ports.ts";
import type { UsageHistory } from "../features/usage/history.ts";
import type { ForecastSnapshot } from "../features/volumes/snapshot-forecast.ts";
import type { WithSizes } from "../features/volumes/sizes.ts";
import type { NodeVolumes } from "../features/volumes/node-volumes.ts";
import type { Courier } from "../features/notify/courier.ts";
import type { Repositories } from "../features/backups/repositories.ts";
import type { HeldKeys } from "../features/secrets/key-rotation.ts";
import type { OpenRunner } from "../features/runner/runner.ts";
import type { ImageNews } from "../features/images/news/news.ts";
import type { Credentials } from "../features/git/remote.ts";

/** What the HTTP API needs from its node. Every call works on every node of the cluster. */
export interface Backend {
  /** The cluster's feature level is at least this. */
  readonly featureLevel: number;
  /** False from the node's start until it has learned the level. */
  readonly knowsFeatureLevel: boolean;
  /** Whether any member is a worker. */
  hasWorkers?(): boolean;
  /** Null if this node does not carry the overlay. */
  overlayRange?(): string | null;
  readonly isWorker: boolean;
  /**
   * Forwards a request to the manager. If another node becomes the manager meanwhile, forwards the
   * request to that node. If no answer arrives within `timeoutMs`, returns a fault: `no-manager` if
   * nothing was done, or `unknown` if the write may have been done.
   */
  request(request: Request, timeoutMs: number): Promise<Response>;
  /**
   * Seals the content of a secret, so that the core never sees it. `name` is the secret's
   * `configKey`. Throws OrchError `key-missing` or `unreachable`.
   */
  seal(name: string, content: Uint8Array): Promise<string>;
  /** Opens a secret that orch keeps for a job. */
  unseal(name: string, data: string): Promise<Uint8Array>;
  readonly openRunner: OpenRunner;
  /** Has the manager list a repository's branches now. */
  readonly pollRepository: (job: string) => Promise<void>;
  readonly newDeployKey: (job: string, leftMs: number) => Promise<Credentials["key"]>;
  readonly imageNews: ImageNews["list"];
  /**
   * Yields the events after the log index `since`, and then new events as they happen, until
   * `signal` aborts. With `isSwarmPast`, yields only the past events that the Docker API shows.
   */
  events(since: number, signal: AbortSignal, isSwarmPast?: boolean): AsyncIterable<FedEvent>;
  readonly logs: TaskLogs;
  readonly output: ClusterOutput;
  readonly open: OpenChannel;
  readonly openFiles: OpenFiles;
  /** Measures tasks on their nodes. If a task cannot be measured, its row gives the reason. */
  measure(tasks: readonly TaskView[]): Promise<readonly TaskStatsView[]>;
  /**
   * Yields the lines of a backup of the current state, without newlines. Throws OrchError
   * `no-manager` if no manager answers within `timeoutMs`. A backup that breaks after its first
   * line is not restarted. `secrets`: null if the backup must have no secrets.
   */
  backup(
    secrets: BackupSecrets | null,
    timeoutMs: number,
    signal: AbortSignal,
  ): AsyncIterable<string>;
  readonly askRepository: Repositories["ask"];
  readonly registries: Pick<ImageResolver, "resolve" | "resolveInSeries" | "advise" | "checkLogin">;
  readonly uploads: Pick<Uploads, "find" | "write" | "put">;
  readonly images: Pick<Catalog, "list" | "remove">;
  readonly courier: Pick<Courier, "test">;
  readonly apiTls?: Pick<ApiTls, "address">;
  readonly apiAuthority: Pick<ApiAuthority, "fingerprint" | "root">;
  readonly inspector: Inspector;
  readonly clusterMetrics: ClusterMetrics;
  readonly ingress: Omit<Ingress, "start" | "beforeStop" | "untilHookHasRun" | "proxySettings">;
  local(): LocalView;
  counters(): Readonly<Record<string, number>>;
  /** How long the node's operations take, such as disk writes, by the name of the operation. */
  histograms(): Readonly<Record<string, HistogramView>>;
}

/** Asks nodes about their own machines. `leftMs` is the time that is left for the whole request. */
export interface Inspector extends OverlayInspector {
  /** What `orch doctor` reports. */
  checkMachines(isQuick: boolean, leftMs: number): Promise<DoctorView>;
  readonly lookAtPaths: LookAtPaths;
  readonly askEdits: Asker<EditsAsked, EditsAnswer>;
  readonly lookForCompose: LookForCompose;
  readonly listenersOf: TaskPorts;
  readonly volumes: NodeVolumes;
  readonly withSizes: WithSizes;
  readonly forecastSnapshot: ForecastSnapshot;
  readonly usageHistory: UsageHistory;
  readonly heldKeys: HeldKeys;
  /** Asks a node about a program, which it first begins to install if `install` is set. */
  askProgram(
    node: NamedNode,
    asked: { readonly program: Program; readonly install: boolean },
    leftMs: number,
  ): Promise<ProgramView>;
  /** Gives a node the order, if there is one, and returns how far its upgrade is. */
  askUpgrade(node: NamedNode, order: UpgradeOrder | null, leftMs: number): Promise<NodeUpgradeView>;
}
