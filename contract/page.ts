import { z } from "zod";
import type { Fault } from "../lib/errors.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import type { ImageView } from "./artifacts.ts";
import type { EventView } from "./cluster.ts";
import { count } from "./common.ts";
import type { DeploymentEntry } from "./git.ts";
import type { JobDiffView, VersionView } from "./jobs/history.ts";
import type { DomainView, ProxyView } from "./ingress.ts";
import type { JobView } from "./jobs/jobs.ts";
import type { NodeView } from "./nodes.ts";
import type { LogLineView, TaskView, WhyView } from "./tasks.ts";
import type { TokenHolder } from "./access/tokens.ts";
import type { SeriesView } from "./usage.ts";
import type { KeptView, OperationView, VolumeDetails } from "./data/volume-data.ts";
import type { JobSnapshotView } from "./data/snapshots.ts";
import type { VolumeView } from "./data/volumes.ts";
import type { Snippet } from "./what-if.ts";

/*
 * What the page and `orch ui` say to each other over one WebSocket. Both come from one build, so
 * these shapes may change freely. See decision 0087.
 */

const name = z.string().min(1).max(1_000);
const search = {
  name: name.nullable(),
  sinceMs: z.int().min(0).exactOptional(),
  untilMs: z.int().min(0).exactOptional(),
  grep: z.string().min(1).max(1_000).exactOptional(),
};

/** What the page wants to show. `reveals` asks for the values that may be passwords. */
const subjectSchema = z.discriminatedUnion("kind", [
  z.object({
    kind: z.enum(["overview", "jobs", "nodes", "events", "storage", "domains", "what-if"]),
  }),
  z.object({ kind: z.enum(["task", "node"]), name }),
  z.object({ kind: z.literal("job"), name, reveals: z.boolean() }),
  z.object({ kind: z.literal("history"), name, version: count.nullable(), reveals: z.boolean() }),
  /** Without a job, the last deployment of each. Without a `run`, the job's newest build. */
  z.object({ kind: z.literal("deployments"), name: name.nullable(), run: count.nullable() }),
  /** `aroundMs` asks for the lines before and after that time, instead of a search. */
  z.object({ kind: z.literal("logs"), ...search, aroundMs: z.int().min(0).exactOptional() }),
  z.object({ kind: z.literal("requests"), ...search, status: z.enum(["4xx", "5xx"]).optional() }),
]);
export type Subject = DataOf<typeof subjectSchema>;

/** How far the plots look back, and which route they show. Null is the view's default. */
const choiceSchema = z.object({ minutes: z.literal([60, 360, 1_440]), route: name.nullable() });
export type PlotChoice = DataOf<typeof choiceSchema>;

const actionSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("scale"), job: name, service: name, replicas: count }),
  z.object({ kind: z.literal("restart"), job: name, service: name.nullable() }),
  z.object({ kind: z.literal("rollback"), job: name, to: count.nullable() }),
  z.object({ kind: z.enum(["drain", "undrain"]), node: name }),
]);
export type Action = DataOf<typeof actionSchema>;

/** Every message about a request repeats its `id`. `confirm` names the request for its preview. */
export const pageRequestSchema = z.discriminatedUnion("kind", [
  z.object({
    kind: z.literal("show"),
    id: count,
    subject: subjectSchema,
    choice: choiceSchema.optional(),
  }),
  z.object({ kind: z.literal("preview"), id: count, action: actionSchema }),
  z.object({ kind: z.literal("confirm"), id: count, preview: count }),
]);
export type PageRequest = DataOf<typeof pageRequestSchema>;

export type PageMessage =
  | { readonly kind: "status"; readonly status: Status }
  | { readonly kind: "view"; readonly id: number; readonly view: View }
  | ({ readonly kind: "lines"; readonly id: number } & LogBatch)
  | { readonly kind: "plots"; readonly id: number; readonly plots: Plots }
  | { readonly kind: "answer"; readonly id: number; readonly answer: Answer };

/** How `orch ui` stands to the cluster. */
export type Link =
  | { readonly kind: "connecting" }
  | { readonly kind: "live" }
  /** The views have what one node knows. `managerAgeMs` is null if it has never heard of one. */
  | { readonly kind: "no-manager"; readonly node: string; readonly managerAgeMs: number | null }
  | { readonly kind: "unreachable"; readonly fault: Fault };

/** Is sent every second, so that silence shows a frozen `orch ui`. */
export interface Status {
  readonly link: Link;
  /** How long ago a manager confirmed the data of the last view; null if none has yet. */
  readonly ageMs: number | null;
  /** The address of the node that answers. */
  readonly host: string;
  /** The cluster's date. */
  readonly dateMs: number;
  readonly isReadOnly: boolean;
  readonly problems: number;
  /** What the token of a login may not do: read specs and diffs, drain nodes, list images. */
  readonly denied: readonly Right[];
}

export type Right = "specs" | "drains" | "images";

/** The answer of a published page about the visitor. Its POST requests must repeat `csrfToken`. */
export interface LoginView {
  readonly csrfToken: string;
  readonly holder: Pick<TokenHolder, "id" | "name" | "role" | "jobs"> | null;
  /** Why the visitor's login has ended. */
  readonly fault: Fault | null;
}

/** How often the server of the published page tells its node that it does not hang. */
export const PAGE_HEARTBEAT_MS = 2_000;

/** What a node gives the server of the published page on stdin. That may be of a later build. */
export interface PageServerSettings {
  readonly domain: string;
  /** 32 bytes in base64url. */
  readonly key: string;
  readonly socket: string;
  readonly apiSocket: string;
}

/** `busy` will pass by itself, and `idle` has ended as it should. */
export type Tone = "bad" | "warn" | "busy" | "good" | "idle";

export interface Badge {
  readonly text: string;
  readonly tone: Tone;
}

export interface Finding {
  /** Only `bad` and `warn` are problems. */
  readonly tone: Tone;
  readonly title: string;
  readonly reason: string;
  readonly since: string | null;
  readonly about: { readonly kind: "job" | "node"; readonly name: string } | null;
  readonly commands: readonly { readonly purpose: string; readonly command: string }[];
  /** The job, service or task whose output explains it. */
  readonly output: string | null;
}

/** A finding of `orch status --what-if`, in words. */
export interface ShownLoss {
  readonly severity: "critical" | "warning";
  readonly title: string;
  readonly reason: string;
  readonly prevention: {
    readonly purpose: string;
    readonly command: string | null;
    /** The jobs whose snippets have its edits. `edits` are those of other jobs. */
    readonly snippets: readonly string[];
    readonly edits: readonly { readonly place: string; readonly line: string }[];
  } | null;
}

/** The findings that some nodes have in common. */
export interface LossGroup {
  readonly title: string;
  readonly findings: readonly ShownLoss[];
}

export type TaskRow = Pick<TaskView, "id" | "slot" | "nodeName" | "version" | "message"> & {
  readonly badge: Badge;
  readonly since: string;
};

export type EventRow = EventView & { readonly nodeName: string | null };

export type RouteRow = Pick<DomainView, "url" | "problem" | "nextAttemptAt"> & {
  /** Null for the route of the published page. */
  readonly target: Pick<DomainView, "job" | "service" | "port" | "healthyTasks"> | null;
  /** As users write it. */
  readonly name: string;
  readonly badge: Badge;
  /** Null if it has no certificate. */
  readonly expiresAt: string | null;
};

export interface NodeCard extends Pick<NodeView, "name" | "role" | "manager"> {
  readonly badge: Badge;
  /** The used shares, from 0 to 1. Null if there is no recent measurement. */
  readonly load: { readonly cpu: number; readonly memory: number } | null;
  readonly tones: Partial<Record<Tone, number>>;
  /** The first tasks, those in trouble before the others. Null in a large cluster. */
  readonly tasks: readonly Pick<TaskRow, "id" | "slot" | "badge">[] | null;
}

/** A deployment, as a plot marks it. */
export interface Mark extends Pick<VersionView, "version" | "cause"> {
  readonly atMs: number;
  readonly job: string;
}

/** The plots of one machine, service, task or route. */
export interface PlotGroup extends Pick<SeriesView, "figures"> {
  readonly title: string;
  /** Where a click leads: to the output of tasks, or to the access log of a domain. */
  readonly logs: { readonly kind: "output" | "requests"; readonly name: string | null };
  /** When each step begins. */
  readonly timesMs: readonly number[];
  readonly stepMs: number;
  readonly marks: readonly Mark[];
}

export interface PlotSet {
  readonly groups: readonly PlotGroup[];
  /** Why something may be missing. */
  readonly notes: readonly string[];
}

/** The last minutes of a route that had requests. */
export interface Traffic {
  readonly route: string;
  readonly requestsPerS: number;
  readonly errorsPerS: number;
  readonly p95Ms: number | null;
}

/** The parts of a view that come from the usage history. Each arrives when it has been read. */
export interface Plots {
  readonly usage?: PlotSet;
  readonly task?: PlotGroup;
  readonly requests?: PlotSet;
  /** Null if it cannot be read. */
  readonly traffic?: readonly Traffic[] | null;
}

export type Badged<T> = T & { readonly badge: Badge };

/** A deployment that the cluster has built. */
export interface Build extends Badged<DeploymentEntry> {
  /** The log, or a sentence that says why there is none. */
  readonly output: { readonly log: string } | { readonly lack: string };
}

/** A part that is null could not be read. */
export type View =
  | { readonly kind: "fault"; readonly fault: Fault }
  | {
      readonly kind: "overview";
      readonly headline: Badge;
      readonly findings: readonly Finding[];
      readonly nodes: readonly NodeCard[];
      /** The tasks that have no node. */
      readonly waiting: Pick<NodeCard, "tones" | "tasks">;
      /** Null if the answering node knows only the nodes. */
      readonly counts: Readonly<Record<"jobs" | "running" | "wanted", number>> | null;
      readonly events: readonly EventRow[];
    }
  | { readonly kind: "jobs"; readonly jobs: readonly Badged<JobView>[] | null }
  | { readonly kind: "nodes"; readonly nodes: readonly Badged<NodeView>[] }
  /** `isCut`: older events have been dropped. */
  | { readonly kind: "events"; readonly events: readonly EventRow[]; readonly isCut: boolean }
  | {
      readonly kind: "storage";
      readonly volumes: readonly (VolumeView & Partial<VolumeDetails>)[] | null;
      readonly operations?: readonly OperationView[];
      readonly kept?: readonly KeptView[];
      readonly images: readonly ImageView[] | null;
    }
  | {
      readonly kind: "domains";
      readonly routes: readonly RouteRow[] | null;
      readonly proxies: readonly Badged<ProxyView>[] | null;
      /** The command that enables the ingress; null if it is enabled. */
      readonly enable: string | null;
      /** Why the lists are missing or old. */
      readonly fault: string | null;
    }
  | {
      readonly kind: "job";
      readonly job: Badged<JobView>;
      readonly findings: readonly Finding[];
      readonly routes: readonly RouteRow[];
      readonly volumes: readonly VolumeDetails[] | null;
      readonly snapshots: readonly Badged<JobSnapshotView>[] | null;
      readonly tasks: readonly TaskRow[];
      readonly events: readonly EventRow[];
      /** By service. Null unless the page has asked for them. */
      readonly environments: Readonly<Record<string, Readonly<Record<string, string>>>> | null;
    }
  | {
      readonly kind: "history";
      readonly job: Badged<JobView>;
      readonly versions: readonly VersionView[] | null;
      readonly diff: JobDiffView | null;
    }
  | {
      readonly kind: "deployments";
      /** Null for the list of all jobs. */
      readonly name: string | null;
      /** Also null for a job whose commits have all failed before they could submit it. */
      readonly job: Badged<JobView> | null;
      readonly entries: readonly Badged<DeploymentEntry>[] | null;
      readonly build: Build | null;
    }
  | {
      readonly kind: "task";
      readonly task: Badged<TaskView>;
      readonly why: WhyView | null;
      /** The other tasks of its slot, the newest first. */
      readonly others: readonly TaskRow[];
      readonly events: readonly EventRow[];
    }
  | {
      readonly kind: "node";
      readonly node: Badged<NodeView>;
      readonly findings: readonly Finding[];
      readonly tasks: readonly TaskRow[];
      readonly events: readonly EventRow[];
    }
  | {
      readonly kind: "what-if";
      /** When the cluster gave this answer. */
      readonly at: string;
      readonly headline: Badge;
      readonly groups: readonly LossGroup[];
      readonly snippets: readonly Snippet[];
      readonly notes: readonly string[];
    }
  | { readonly kind: "requests" }
  | { readonly kind: "logs"; readonly targets: readonly string[] };

export interface LogBatch {
  /** Whether the earlier lines must go, because the output is read anew. */
  readonly isFirst: boolean;
  readonly lines: readonly (LogLineView & { readonly slot: string })[];
  /** How many lines were left out, because they came too fast. */
  readonly dropped: number;
  /** Whether the range has lines before the first one. */
  readonly hasEarlier: boolean;
  /** Says where the record begins. */
  readonly extent?: string;
  /** Why some output is missing. */
  readonly notes: readonly string[];
}

export interface Preview {
  readonly effects: readonly string[];
  readonly warnings: readonly string[];
  readonly diff: JobDiffView | null;
  readonly command: string;
}

export type Answer =
  | { readonly kind: "preview"; readonly preview: Preview }
  | { readonly kind: "done" }
  | { readonly kind: "refused"; readonly fault: Fault };
