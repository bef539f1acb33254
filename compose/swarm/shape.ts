import { z } from "zod";
import { isObject } from "../../lib/json.ts";
import { sortedRecord } from "../job/reading.ts";

/*
 * Docker's ServiceSpec. Parsing a value gives what Swarm would return for it: the fields in Swarm's
 * order, without unknown fields and zero values, and with the values that Swarm fills in.
 */

/** As in Go, the case of a field's name does not matter, and null is the same as no value. */
export function struct<Shape extends z.ZodRawShape>(
  shape: Shape,
): z.ZodType<z.output<z.ZodObject<Shape>>> {
  const names = new Map(Object.keys(shape).map((name) => [name.toLowerCase(), name]));
  const named = (given: unknown): unknown => {
    if (!isObject(given)) return given;
    const fields: Record<string, unknown> = {};
    for (const key of Object.keys(given)) {
      const name = names.get(key.toLowerCase());
      if (name !== undefined && given[key] !== null) fields[name] = given[key];
    }
    return fields;
  };
  return z.preprocess(
    named,
    z.object(shape).overwrite((fields) => {
      for (const name in fields)
        if (fields[name] === undefined) Reflect.deleteProperty(fields, name);
      return fields;
    }),
  );
}

function omitEmpty<Value>(schema: z.ZodType<Value>): z.ZodOptional<z.ZodType<Value | undefined>> {
  return schema.transform((value) => (isEmpty(value) ? undefined : value)).optional();
}

function isEmpty(value: unknown): boolean {
  return !value || (typeof value === "object" && Object.keys(value).length === 0);
}

function list<Item>(item: z.ZodType<Item>): z.ZodOptional<z.ZodType<Item[] | undefined>> {
  return omitEmpty(z.array(item));
}

function choice(usual: string): z.ZodDefault<z.ZodType<string>> {
  return z
    .string()
    .transform((word) => word.toLowerCase() || usual)
    .default(usual);
}

const integer = z.number().refine(Number.isInteger, "must be a whole number");
const count = integer.min(0, "must not be negative");
const number = omitEmpty(integer);
const text = omitEmpty(z.string());
const flag = omitEmpty(z.boolean());
const texts = list(z.string());
const wholeMap = z
  .record(z.string(), z.string().nullable())
  .transform((all) => sortedRecord(Object.entries(all).map(([key, value]) => [key, value ?? ""])));
const map = omitEmpty(wholeMap);
const driver = struct({ Name: text, Options: map }).optional();
const opaque = z.unknown().optional();

const mount = struct({
  Type: choice("bind"),
  Source: text,
  Target: text,
  ReadOnly: flag,
  BindOptions: omitEmpty(
    struct({
      Propagation: text,
      NonRecursive: flag,
      CreateMountpoint: flag,
      ReadOnlyNonRecursive: flag,
      ReadOnlyForceRecursive: flag,
    }),
  ),
  VolumeOptions: struct({
    NoCopy: flag,
    Labels: map,
    Subpath: text,
    DriverConfig: driver,
  }).optional(),
  ImageOptions: struct({ Subpath: text }).optional(),
  TmpfsOptions: struct({
    SizeBytes: number,
    Mode: number,
    Options: list(z.array(z.string())),
  }).optional(),
});

const word = z.string().default("");
const file = struct({ Name: word, UID: word, GID: word, Mode: count.default(0) }).optional();

const privileges = struct({
  CredentialSpec: struct({ Config: text, File: text, Registry: text }).nullable().default(null),
  SELinuxContext: struct({
    Disable: z.boolean().default(false),
    User: word,
    Role: word,
    Type: word,
    Level: word,
  })
    .nullable()
    .default(null),
  Seccomp: struct({ Mode: text, Profile: text }).optional(),
  AppArmor: struct({ Mode: text }).optional(),
  NoNewPrivileges: flag,
});

const container = struct({
  Image: text,
  Labels: map,
  Command: texts,
  Args: texts,
  Hostname: text,
  Env: texts,
  Dir: text,
  User: text,
  Groups: texts,
  Privileges: privileges.optional(),
  Init: z.boolean().optional(),
  StopSignal: text,
  TTY: flag,
  OpenStdin: flag,
  ReadOnly: flag,
  Mounts: list(mount),
  StopGracePeriod: integer.optional(),
  Healthcheck: struct({
    Test: texts,
    Interval: number,
    Timeout: number,
    StartPeriod: number,
    StartInterval: number,
    Retries: number,
  }).optional(),
  Hosts: texts,
  DNSConfig: struct({ Nameservers: texts, Search: texts, Options: texts }).optional(),
  Secrets: list(struct({ File: file, SecretID: word, SecretName: word })),
  Configs: list(struct({ File: file, Runtime: opaque, ConfigID: word, ConfigName: word })),
  Isolation: choice("default"),
  Sysctls: map,
  CapabilityAdd: texts,
  CapabilityDrop: texts,
  Ulimits: list(
    struct({
      Name: word.refine((name) => name !== "__proto__"),
      Hard: integer.default(0),
      Soft: integer.default(0),
    }),
  ),
  OomScoreAdj: number,
});

const genericResource = struct({
  NamedResourceSpec: opaque,
  DiscreteResourceSpec: struct({ Kind: text, Value: number }).optional(),
});
const amounts = { NanoCPUs: number, MemoryBytes: number };
const networks = list(struct({ Target: word, Aliases: texts, DriverOpts: map }));

const task = struct({
  ContainerSpec: container.prefault({}),
  PluginSpec: opaque,
  NetworkAttachmentSpec: opaque,
  Resources: struct({
    Limits: struct({ ...amounts, Pids: number }).optional(),
    Reservations: struct({ ...amounts, GenericResources: list(genericResource) }).optional(),
    SwapBytes: integer.optional(),
    MemorySwappiness: integer.optional(),
  }).optional(),
  RestartPolicy: struct({
    Condition: choice("any"),
    Delay: integer.optional(),
    MaxAttempts: count.default(0),
    Window: integer.optional(),
  }).optional(),
  Placement: struct({
    Constraints: texts,
    Preferences: list(struct({ Spread: struct({ SpreadDescriptor: word }).optional() })),
    MaxReplicas: number,
    Platforms: list(struct({ Architecture: text, OS: text })),
  }).optional(),
  Networks: networks,
  LogDriver: driver,
  ForceUpdate: count.default(0),
  Runtime: choice("container"),
});

const mode = struct({
  Replicated: struct({ Replicas: count.default(1) }).optional(),
  Global: struct({}).optional(),
  ReplicatedJob: struct({ MaxConcurrent: count.default(1), TotalCompletions: count.optional() })
    .transform((job) => ({ ...job, TotalCompletions: job.TotalCompletions ?? job.MaxConcurrent }))
    .optional(),
  GlobalJob: struct({}).optional(),
}).overwrite((modes) => (isEmpty(modes) ? { Replicated: { Replicas: 1 } } : modes));

const rollout = struct({
  Parallelism: count.default(0),
  Delay: number,
  FailureAction: text,
  Monitor: number,
  MaxFailureRatio: z.number().default(0),
  Order: text,
}).optional();

const port = struct({
  Name: text,
  Protocol: choice("tcp"),
  TargetPort: number,
  PublishedPort: number,
  PublishMode: choice("ingress"),
});

const spec = struct({
  Name: word,
  Labels: wholeMap.default({}),
  TaskTemplate: task.prefault({}),
  Mode: mode.prefault({}),
  UpdateConfig: rollout,
  RollbackConfig: rollout,
  /** The place of the networks before API 1.25. Some clients still use it. */
  Networks: networks,
  EndpointSpec: struct({ Mode: choice("vip"), Ports: list(port) }).optional(),
});

/** Compiled at its first use, because each write of a service parses it three times. */
export const dockerSpecSchema = z.lazy(() => z.compile(spec));

export type DockerSpec = z.output<typeof dockerSpecSchema>;
export type DockerTask = DockerSpec["TaskTemplate"];
export type DockerContainer = DockerTask["ContainerSpec"];
export type DockerMount = z.output<typeof mount>;
export type DockerFile = z.output<typeof file>;

/** A container of a service. It has no command and no labels, because they may hold passwords. */
export interface RunningContainer {
  readonly serviceId: string;
  readonly serviceName: string;
  /** The paths at which it has volumes, including those that only its image declares. */
  readonly volumes: readonly string[];
}
