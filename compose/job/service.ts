import { MAX_PORTS, MAX_VOLUMES } from "../../state/schemas/services/service.ts";
import type { Partition, ServiceSpec } from "../../state/spec.ts";
import { DEFAULTS } from "../document/limits.ts";
import { DEFAULT_RESTART, parseRestart, readDeploy } from "./deploy.ts";
import { readDependsOn } from "./depends-on.ts";
import { readFiles, type TopFiles } from "./files.ts";
import { readFolders } from "./folders.ts";
import { checkImport, readHealth } from "./health.ts";
import { readNetworks, type TopNetworks } from "./networks/networks.ts";
import { checkOptions, refuseForProcess } from "./option-rules.ts";
import { OPTION_KEYS, readOptions } from "./options.ts";
import type { MoveRules } from "./moves.ts";
import type { Standing } from "./demand.ts";
import { readPlacement } from "./placement.ts";
import { readType, withKind } from "./kind.ts";
import { readPorts, type TakenPorts } from "./networks/ports.ts";
import { parseComposeDurationMs, parseSizeMib } from "./quantities.ts";
import {
  asksForNothing,
  bad,
  isNothing,
  listItems,
  readChoice,
  readParsed,
  readSection,
  refuse,
  warn,
  type Field,
  type Fields,
  type Parsed,
} from "./reading.ts";
import type { Reading } from "../document/problem.ts";
import { type SectionKeys, SERVICE, SERVICE_X_ORCH } from "./sections.ts";
import { readCommand, readEnvironment, readImage, readWorkingDir } from "./program.ts";
import type { TopVolume } from "./data/top-volumes.ts";
import { readVolumes, withApiSocket } from "./data/volumes.ts";
import { readPullPolicy } from "./pull-policy.ts";
import { readProgressDeadline } from "./rollout.ts";
import { isForSwarm } from "./stack-defaults.ts";
import { valueAt } from "../document/tree.ts";
import { readDockerApi } from "./docker-api.ts";

/**
 * What the services of a job have in common: the volumes, networks, configs and secrets that the
 * file declares, and the host ports that are already taken.
 */
export interface JobScope {
  readonly files: TopFiles;
  readonly volumes: ReadonlyMap<string, TopVolume>;
  readonly networks: TopNetworks;
  readonly ports: TakenPorts;
  readonly datacenters: ServiceSpec["constraints"];
  readonly moveRules: MoveRules;
  readonly partition: Partition | null;
  readonly standing: Standing;
  readonly featureLevel: number;
}

const KEYS: SectionKeys = {
  ...SERVICE,
  supported: [...SERVICE.supported, ...Object.values(OPTION_KEYS).map(([key]) => key)],
};

export function readService(
  reading: Reading,
  name: string,
  field: Field,
  scope: JobScope,
): ServiceSpec {
  const fields = readSection(reading, field, KEYS);
  const at = <T>(key: string, read: (value: Field) => T): T | null => {
    const value = fields.get(key);
    return value === undefined ? null : read(value);
  };
  const image = at("image", (value) => readImage(reading, value));
  const entrypoint = at("entrypoint", (value) => readCommand(reading, value));
  const command = at("command", (value) => readCommand(reading, value));
  const orch = readOrch(reading, fields.get("x-orch"));
  const deploy = readDeploy(reading, fields);
  const driver = chooseDriver(reading, field, fields, {
    driver: orch.driver,
    words: [entrypoint, command].filter((words) => words !== null),
  });
  const isProcess = driver === "process";
  const { networkMode, networks } = readNetworks(reading, fields, scope.networks, isProcess);
  const type = readType(reading, fields);
  const service: ServiceSpec = {
    name,
    type,
    image,
    ...readPullPolicy(reading, fields),
    driver,
    entrypoint,
    command,
    environment: at("environment", (value) => readEnvironment(reading, value)) ?? {},
    workingDir: at("working_dir", (value) => readWorkingDir(reading, value)),
    ports:
      at("ports", (value) => readPorts(reading, listItems(reading, value, MAX_PORTS), scope)) ?? [],
    volumes:
      at("volumes", (value) =>
        readVolumes(reading, listItems(reading, value, MAX_VOLUMES), scope.volumes),
      ) ?? [],
    files: readFiles(reading, fields, scope.files),
    ...(deploy.isDnsrr ? { endpointMode: "dnsrr" } : {}),
    replicas: deploy.replicas,
    reservations: { ...deploy.reservations, diskMib: orch.diskMib },
    limits: deploy.limits,
    ...deploy.rollouts,
    ...orch.optional,
    restart: chooseRestart(reading, fields, deploy.restart, restartsAlways(field, scope)),
    ...readPlacement(reading, field, scope.datacenters),
    stopGraceMs:
      at("stop_grace_period", (value) => readParsed(reading, value, parseComposeDurationMs)) ??
      DEFAULTS.stopGraceMs,
    options: {
      ...deploy.options,
      ...readOptions(reading, fields),
      ...(networkMode === undefined ? {} : { networkMode }),
    },
    ...(networks === undefined ? {} : { networks }),
    partition: orch.partition ?? scope.partition ?? DEFAULTS.partition,
    ...(deploy.labels === null ? {} : { labels: deploy.labels }),
    health: at("healthcheck", (value) => readHealth(reading, value)),
    dependsOn: at("depends_on", (value) => readDependsOn(reading, value)) ?? [],
  };
  at("build", (value) => noteBuild(reading, value, service));
  checkService(reading, field, fields, service);
  const whole = withApiSocket(reading, fields, withKind(reading, fields, service));
  return readDockerApi(reading, field, whole);
}

/** Checks the keys that depend on each other. */
function checkService(reading: Reading, field: Field, fields: Fields, service: ServiceSpec): void {
  if (service.driver === "process") return refuseForProcess(reading, fields, service);
  checkOptions(reading, fields, service);
  checkImport(reading, fields.get("healthcheck") ?? field, service);
}

/** `orch run` builds the images, and removes the key `build` before it sends the document. */
function noteBuild(reading: Reading, field: Field, { image, pull }: ServiceSpec): void {
  if (asksForNothing(field.tree)) return;
  const hint =
    "Use `orch run`, which builds it and sends it to the cluster. Or name it with `image`.";
  if (image === null) refuse(reading, field, "a node cannot build an image", hint);
  else if (pull?.kind === "never")
    warn(reading, field, `build is ignored, so each node must have ${image}`, "");
  else warn(reading, field, `build is ignored, and ${image} is pulled from its registry`, "");
}

interface OrchKeys {
  readonly driver: "docker" | "process" | null;
  readonly optional: Pick<ServiceSpec, "progressDeadlineMs" | "folders" | "seeds">;
  readonly diskMib: number;
  readonly partition: Partition | null;
}

function readOrch(reading: Reading, field: Field | undefined): OrchKeys {
  const fields = field === undefined ? null : readSection(reading, field, SERVICE_X_ORCH);
  const driver = fields?.get("driver");
  const disk = fields?.get("disk");
  return {
    driver: driver === undefined ? null : readChoice(reading, driver, ["docker", "process"]),
    optional: {
      ...readProgressDeadline(reading, fields?.get("progress_deadline")),
      ...readFolders(reading, fields),
    },
    diskMib:
      (disk === undefined ? null : readParsed(reading, disk, parseSizeMib)) ??
      DEFAULTS.reservedDiskMib,
    partition: readPartition(reading, fields?.get("partition")),
  };
}

export function readPartition(reading: Reading, field: Field | undefined): Partition | null {
  return field === undefined ? null : readChoice(reading, field, ["at-least-one", "at-most-one"]);
}

interface DriverChoice {
  readonly driver: OrchKeys["driver"];
  /** The entrypoint and the command, if they are present and valid. */
  readonly words: readonly (readonly string[])[];
}

/**
 * A service with an image runs in Docker. A service without one runs as a process and needs a
 * command.
 */
function chooseDriver(
  reading: Reading,
  field: Field,
  fields: Fields,
  choice: DriverChoice,
): ServiceSpec["driver"] {
  const driverField: Field = fields.get("x-orch") ?? field;
  const build = fields.get("build");
  if (fields.has("image") || (build !== undefined && !asksForNothing(build.tree))) {
    if (choice.driver === "process") {
      refuse(
        reading,
        driverField,
        "the process driver cannot run an image",
        "Remove image or x-orch.driver.",
      );
    }
    return choice.driver;
  }
  if (choice.driver === "docker") {
    refuse(
      reading,
      driverField,
      "the docker driver needs an image",
      "Add image or remove x-orch.driver.",
    );
  }
  const given = ["entrypoint", "command"]
    .map((key) => fields.get(key))
    .filter((value) => value !== undefined);
  const unread = given.length > choice.words.length && given.some((value) => !isNothing(value));
  const misshapen = field.tree.kind !== "map" && !isNothing(field);
  if (choice.words.every((words) => words.length === 0) && !unread && !misshapen) {
    const message =
      given.length > 0
        ? "the command is empty, and there is no image"
        : "the service has neither an image nor a command";
    refuse(
      reading,
      field,
      message,
      "Add image to run a container, or command to run a process on the node.",
    );
  }
  return "process";
}

/**
 * Whether the service counts as one for Swarm. Below feature level 5 any `deploy` shows that,
 * because another restart policy would replace the tasks that run.
 */
function restartsAlways(field: Field, { featureLevel }: JobScope): boolean {
  return featureLevel < 5 ? valueAt(field.tree, "deploy") !== null : isForSwarm(field);
}

/** By default, a service for Swarm always restarts, and any other only after a failure. */
function chooseRestart(
  reading: Reading,
  fields: Fields,
  policy: ServiceSpec["restart"] | null,
  isAlways: boolean,
): ServiceSpec["restart"] {
  const field = fields.get("restart");
  const restart = field === undefined ? null : readRestart(reading, field);
  if (policy !== null && field !== undefined) {
    warn(
      reading,
      field,
      "restart is ignored, because deploy.restart_policy takes precedence",
      "Remove one of the two.",
    );
  }
  const usual = isAlways
    ? DEFAULT_RESTART
    : { ...DEFAULT_RESTART, condition: "on-failure" as const };
  return policy ?? restart ?? usual;
}

function readRestart(reading: Reading, field: Field): ServiceSpec["restart"] | null {
  // In YAML 1.1, `no` without quotes means false. So some tools write false here
  // when they mean `no`.
  const isFalse = field.tree.kind === "scalar" && field.tree.value === false;
  return readParsed(reading, field, isFalse ? refuseFalse : parseRestart);
}

function refuseFalse(): Parsed<never> {
  return bad("must not be the boolean false", 'Write "no", in quotes.');
}
