import { z } from "zod";
import { textSchema, keySchema } from "../text.ts";

/*
 * Container options that orch passes to the engine unchanged. They are named as in the Compose
 * Specification, with the unit added if there is one.
 */

/** An amount of memory or disk is at most 1 PiB. */
export const MAX_SIZE_MIB: number = 1024 * 1024 * 1024;

const word = textSchema.min(1);
const texts = z.array(word);
const record = z.record(keySchema, textSchema);
const count = z.int().min(0).max(Number.MAX_SAFE_INTEGER);
/** A number for which -1 means that there is no limit. */
const limit = z.int().min(-1).max(Number.MAX_SAFE_INTEGER);
const microseconds = z.int().min(-1).max(1_000_000_000);
const deviceRates = z.array(z.strictObject({ path: word, rate: count }));

/** The labels that orch reserves for finding its own containers. */
const OWN_LABEL = /^orch\./;

/** The name of a device in the Container Device Interface, such as `nvidia.com/gpu=all`. */
export const CDI_DEVICE: RegExp = /^[A-Za-z][\w.-]*\/[\w.-]+=[\w.:-]+$/;

/** All other log drivers connect from the machine to an address of the user's choice. */
export const LOCAL_LOGGING: readonly string[] = ["", "json-file", "local", "none"];

/** A request for devices that a driver of the engine provides, such as GPUs. */
const deviceRequest = z.strictObject({
  driver: textSchema,
  /** -1 means all devices. It is 0 if `deviceIds` names them. */
  count: z.int().min(-1).max(10_000),
  deviceIds: texts,
  capabilities: texts,
  options: record,
});

const blkio = z.strictObject({
  weight: z.int().min(0).max(1000).optional(),
  weightDevices: z
    .array(z.strictObject({ path: word, weight: z.int().min(0).max(1000) }))
    .optional(),
  readBps: deviceRates.optional(),
  writeBps: deviceRates.optional(),
  readIops: deviceRates.optional(),
  writeIops: deviceRates.optional(),
});

/** Another container whose namespace is joined. See state/schemas/services/sidecar.ts. */
const otherContainer = z
  .string()
  .regex(/^(?:service|container):[A-Za-z0-9][\w.-]*$/, "must name a service or a container");

/**
 * Commands that run in a container, one after the other. Absent fields default to the container's
 * values.
 */
export const hooksSchema = z.array(
  z.strictObject({
    command: z.array(textSchema).min(1),
    user: word.optional(),
    privileged: z.boolean().optional(),
    workingDir: word.optional(),
    environment: record.optional(),
  }),
);

export const sizeMib = z.int().min(0).max(MAX_SIZE_MIB);

/**
 * Only the options that the user has set. The others are absent rather than null, to save space: a
 * service is written to the log and sent to workers many times.
 */
export const optionsSchema = z
  .strictObject({
    /** A name or number, with an optional `:group`. */
    user: word,
    groupAdd: texts,
    hostname: word,
    domainname: word,
    /**
     * Another name under which the container can be found. A service that sets this has only one
     * replica.
     */
    containerName: z.string().regex(/^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/, "must be a valid name"),
    labels: record.refine(
      (labels) => !Object.keys(labels).some((name) => OWN_LABEL.test(name)),
      "must have no names that begin with orch and a dot",
    ),
    annotations: record,
    init: z.boolean(),
    tty: z.boolean(),
    stdinOpen: z.boolean(),
    readOnly: z.boolean(),
    stopSignal: word,
    /** The platform of the image, such as linux/arm64. */
    platform: word,
    runtime: word,
    capAdd: texts,
    capDrop: texts,
    privileged: z.boolean(),
    /** Each is `/path/on/node:/path/in/container:rwm`, or matches CDI_DEVICE. */
    devices: texts,
    deviceCgroupRules: texts,
    deviceRequests: z.array(deviceRequest),
    /** Each is `name=value`. */
    securityOpt: texts,
    sysctls: record,
    ipc: z.enum(["host", "private", "shareable", "none"]).or(otherContainer),
    pid: z.enum(["host"]).or(otherContainer),
    uts: z.enum(["host"]),
    cgroup: z.enum(["host", "private"]),
    /** Docker has only `host`. Podman has more modes, such as `keep-id`. */
    usernsMode: word,
    cgroupParent: word,
    networkMode: z.enum(["host", "none", "bridge", "default"]).or(otherContainer),
    /** Each is the name of a service or `container:name`, with an optional `:ro` or `:rw`. */
    volumesFrom: z.array(
      z
        .string()
        .regex(
          /^(?:container:)?[A-Za-z0-9][\w.-]*(?::r[ow])?$/,
          "must be a service or container:NAME, with an optional :ro or :rw",
        ),
    ),
    /** Each is the name of a container outside the job, with an optional `:alias`. */
    externalLinks: z.array(
      z.string().regex(/^[\w.-]+(?::[\w.-]+)?$/, "must be NAME or NAME:ALIAS"),
    ),
    postStart: hooksSchema,
    preStop: hooksSchema,
    macAddress: word,
    /** Each is `name:address`. */
    extraHosts: texts,
    dns: texts,
    dnsSearch: texts,
    dnsOpt: texts,
    /** Each is a port or a range with its protocol, such as `8000-8010/tcp`. */
    expose: z.array(z.string().regex(/^\d{1,5}(?:-\d{1,5})?\/(?:tcp|udp|sctp)$/, "must be a port")),
    /** Each is `/path`, or `/path:options`. */
    tmpfs: texts,
    /** An empty driver means json-file, as without this option. */
    logging: z.strictObject({ driver: textSchema, options: record }),
    ulimits: z.record(keySchema, z.strictObject({ soft: limit, hard: limit })),
    shmSizeMib: z.int().min(1).max(MAX_SIZE_MIB),
    pidsLimit: limit,
    /** The memory and the swap space together. -1 means that the swap space has no limit. */
    memswapLimitMib: z.int().min(-1).max(MAX_SIZE_MIB),
    memSwappiness: z.int().min(0).max(100),
    oomKillDisable: z.boolean(),
    oomScoreAdj: z.int().min(-1000).max(1000),
    cpuShares: count,
    cpuQuotaUs: microseconds,
    cpuPeriodUs: microseconds,
    cpuRtPeriodUs: microseconds,
    cpuRtRuntimeUs: microseconds,
    cpuset: word,
    blkio,
    storageOpt: record,
  })
  .partial();
