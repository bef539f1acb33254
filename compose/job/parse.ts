import { demandableRoles } from "../../state/services/constraint.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { isServiceName, jobNameFrom, SERVICE_NAME_RULE } from "../../state/names.ts";
import { problemOf } from "../../state/schemas/data-of.ts";
import { MAX_SERVICES } from "../../state/schemas/jobs/job.ts";
import { serviceSchema } from "../../state/schemas/services/service.ts";
import type { JobContent, JobSpec, ServiceSpec } from "../../state/spec.ts";
import { NO_FILES } from "../document/files.ts";
import { loadProject } from "../document/load.ts";
import { inactiveOf, withInactive } from "../document/profiles.ts";
import { type DatabaseFile, type Problem, ProblemList, type Reading } from "../document/problem.ts";
import { readTopNetworks } from "./networks/networks.ts";
import { keyOf, settleDependencies } from "./depends-on.ts";
import { settleLinks } from "./networks/links.ts";
import { checkKinds } from "./kind.ts";
import { readMoveRules } from "./moves.ts";
import { readStanding, withDemand } from "./demand.ts";
import { readDatacenters } from "./placement.ts";
import {
  asksForNothing,
  isNothing,
  mapEntries,
  readSection,
  readWord,
  refuse,
  warn,
  type Field,
} from "./reading.ts";
import { contentsOf, readTopFiles } from "./files.ts";
import { TOP, TOP_X_ORCH } from "./sections.ts";
import { readPartition, readService, type JobScope } from "./service.ts";
import { readTopVolumes } from "./data/top-volumes.ts";
import { quote, type Tree } from "../document/tree.ts";
import { withPreStart } from "./pre-start.ts";
import { withCanaries } from "./canary.ts";
import { noteIdleOrders } from "./rollout.ts";
import { withRoutes } from "./routes/routes.ts";
import { settleSidecars } from "./sidecars.ts";
import { noteStackRestarts } from "./stack-defaults.ts";
import { type DataScope, withData } from "./data/data.ts";
import { withActive, withVerify } from "./active.ts";

/** A document that was read from Compose files, perhaps on another machine. */
export interface DocumentOptions {
  /** The name of the first file, for messages. */
  readonly file: string;
  /** The job's name if the file has none. It is converted to a valid name first. */
  readonly defaultName: string;
  readonly hasWorkers?: boolean | undefined;
  /** The cluster's feature level. Absent means the newest. */
  readonly featureLevel?: number | undefined;
}

export interface ParseOptions extends DocumentOptions {
  /** The values for variables (`${VAR}`) and for environment keys without a value. */
  readonly environment: Readonly<Record<string, string>>;
}

export type ParseOutcome =
  | {
      readonly kind: "parsed";
      readonly spec: JobSpec;
      /** Whether the file itself names the job. */
      readonly hasName: boolean;
      /** The configs and secrets that come with the job. The contents of secrets are not sealed. */
      readonly contents: readonly JobContent[];
      readonly warnings: readonly Problem[];
      /** The services whose profiles are not active. Absent if there are none. */
      readonly inactive?: readonly string[];
      /** Absent if there are none. */
      readonly databaseFiles?: readonly DatabaseFile[];
    }
  | { readonly kind: "invalid"; readonly problems: readonly Problem[] };

/**
 * Parses the text of a Compose file into a job, without the files beside it. Reports all problems,
 * not only the first, with line and column. Never throws.
 */
export function parseCompose(text: string, options: ParseOptions): ParseOutcome {
  const reading = newReading();
  const { file, defaultName, environment } = options;
  const main = [{ name: file, path: null, text }];
  const source = { main, folder: null, defaultName, files: NO_FILES, variables: environment };
  const project = loadProject(source, reading);
  if (project === null) return { kind: "invalid", problems: reading.problems.list() };
  return parseDocument(withInactive(project.document, project.inactive), options, reading);
}

/**
 * Makes a job of a document. Refuses keys that orch does not support, instead of ignoring them.
 * Reports all problems, together with those that `earlier` already has.
 */
export function parseDocument(
  tree: Tree,
  options: DocumentOptions,
  earlier: Reading = newReading(),
): ParseOutcome {
  const roles = demandableRoles(options.hasWorkers ?? false);
  const databaseFiles: DatabaseFile[] = [];
  const reading = { ...earlier, roles, databaseFiles };
  const root: Field = { path: "", at: tree.at, tree };
  if (isNothing(root)) refuse(reading, root, `${options.file} is empty`, "Add services.");
  const fields = readSection(reading, root, TOP);
  const orch = fields.get("x-orch");
  const ofJob = orch && readSection(reading, orch, TOP_X_ORCH);
  const volumes = fields.get("volumes");
  const networks = fields.get("networks");
  const scope: JobScope = {
    networks: networks === undefined ? new Map() : readTopNetworks(reading, networks, root),
    files: readTopFiles(reading, fields),
    volumes: volumes === undefined ? new Map() : readTopVolumes(reading, volumes),
    ports: { claims: new Map(), count: 0 },
    datacenters: readDatacenters(reading, root) ?? [],
    moveRules: readMoveRules(reading, root),
    partition: readPartition(reading, ofJob?.get("partition")),
    standing: readStanding(reading, root),
    featureLevel: options.featureLevel ?? FEATURE_LEVEL,
  };
  const name = readJobName(reading, root, fields.get("name"), options.defaultName);
  const services = fields.get("services");
  if (services === undefined && !isNothing(root) && root.tree.kind === "map") {
    refuse(reading, root, "the file has no services", "Add `services:` with at least one service.");
  }
  const data = { job: name, root, featureLevel: scope.featureLevel };
  const specs = services === undefined ? [] : readServices(reading, services, scope, data);
  const outcome = finish(reading, { name, services: specs }, fields.has("name"));
  if (outcome.kind === "invalid") return outcome;
  const inactive = inactiveOf(tree);
  const contents = contentsOf(specs, scope.files);
  return {
    ...outcome,
    contents,
    ...(inactive.length > 0 && { inactive }),
    ...(databaseFiles.length > 0 && { databaseFiles }),
  };
}

function newReading(): Reading {
  return { problems: new ProblemList(), warnings: new ProblemList() };
}

/** Returns the spec if there were no problems, and otherwise the problems. */
function finish(reading: Reading, spec: JobSpec, hasName: boolean): ParseOutcome {
  if (reading.problems.size > 0) return { kind: "invalid", problems: reading.problems.list() };
  return { kind: "parsed", spec, hasName, contents: [], warnings: reading.warnings.list() };
}

function readServices(
  reading: Reading,
  field: Field,
  scope: JobScope,
  data: DataScope,
): readonly ServiceSpec[] {
  const entries = mapEntries(reading, field);
  if (entries.length === 0 && (isNothing(field) || field.tree.kind === "map")) {
    refuse(reading, field, "there are no services", "Add at least one service.");
  }
  if (entries.length > MAX_SERVICES) {
    const message = `there are ${String(entries.length)} services, but at most ${String(MAX_SERVICES)} are allowed`;
    refuse(reading, field, message, "Split the file into several jobs.");
  }
  const taken = new Map<string, string>();
  const specs = entries.slice(0, MAX_SERVICES).map(([name, { keyAt, field: service }]) => {
    const message = problemOfName(name, taken);
    if (message !== null) reading.problems.add(service.path, keyAt, message, NAME_HINT);
    const spec = [withActive, withVerify].reduce(
      (read, withCheck) => withCheck(reading, service, read),
      readService(reading, name, service, scope),
    );
    return {
      ...withDemand(reading, service, scope.standing, spec),
      ...readMoveRules(reading, service, scope.moveRules),
    };
  });
  const fields = entries.map(([, entry]) => entry.field);
  const linked = settleSidecars(reading, settleLinks(reading, specs, fields), fields);
  checkKinds(reading, linked, fields);
  noteStackRestarts(reading, linked, fields);
  noteSlotNames(reading, field, specs);
  noteIdleOrders(reading, linked, fields);
  const routed = withRoutes(
    reading,
    withData(reading, data, linked, fields),
    fields,
    scope.files.secret,
  );
  const judged = withCanaries(reading, routed, fields);
  const services = withPreStart(reading, settleDependencies(reading, judged, fields), fields);
  // The functions that read the fields find common mistakes and say how to correct them. The
  // schema is the last check, so that no other part of orch refuses what was accepted here.
  for (const service of services) {
    const problem = reading.problems.size === 0 ? problemOf(serviceSchema, service) : null;
    if (problem !== null)
      refuse(reading, keyOf(reading, field, service.name) ?? field, problem, "");
  }
  return services;
}

/** Warns about a service whose name is also that of a replica of another service. */
function noteSlotNames(reading: Reading, field: Field, services: readonly ServiceSpec[]): void {
  const names = new Set(services.map(({ name }) => name));
  for (const name of names) {
    const [, other = "", slot = ""] = /^(.+)\.(\d+)$/.exec(name) ?? [];
    if (!names.has(other)) continue;
    const message = `in commands, ${name} means replica ${slot} of ${other} while that replica exists`;
    warn(reading, keyOf(reading, field, name) ?? field, message, "Rename one of the two services.");
  }
}

const NAME_HINT = `A name ${SERVICE_NAME_RULE}.`;

/**
 * Returns why a service cannot have this name, or null. `taken` maps the names of earlier services
 * in lower case to the names themselves.
 */
function problemOfName(name: string, taken: Map<string, string>): string | null {
  if (!isServiceName(name)) return `${quote(name)} is not a valid name for a service`;
  // Services find each other through DNS, which ignores case.
  const earlier = taken.get(name.toLowerCase());
  taken.set(name.toLowerCase(), name);
  return earlier === undefined
    ? null
    : `the names ${quote(earlier)} and ${quote(name)} differ only in case`;
}

function readJobName(
  reading: Reading,
  root: Field,
  field: Field | undefined,
  defaultName: string,
): string {
  if (field !== undefined && !asksForNothing(field.tree)) {
    const text = readWord(reading, field) ?? "";
    const name = jobNameFrom(text);
    if (name === "") refuse(reading, field, `${quote(text)} has no letter or digit`, NAME_HINT);
    return name;
  }
  const name = jobNameFrom(defaultName);
  if (name === "") {
    const hint = "Add `name: …` to the top of the file, or name the job with `orch run --name`.";
    refuse(reading, root, "the job has no name, and none could be guessed", hint);
  }
  return name;
}
