import { jobNameFrom } from "../../state/names.ts";
import { withValue } from "../boundary.ts";
import { usageError } from "../errors.ts";
import type { ComposeSubmission } from "./submission.ts";

/** The flags of `orch run --image`. The node checks most of their values. */
export interface ImageJob {
  readonly image: string;
  readonly name: string | null;
  readonly type?: string | undefined;
  readonly replicas: string | null;
  readonly publish: readonly string[];
  readonly domains?: readonly string[] | undefined;
  readonly domainPort?: string | undefined;
  readonly env: readonly string[];
  readonly cpus: string | null;
  readonly memory: string | null;
  readonly constraints: readonly string[];
  /** The command to run in the container; empty for the image's own command. */
  readonly command: readonly string[];
}

/** Makes a Compose file with one service, which is then submitted like any other file. */
export function imageSubmission(job: ImageJob): ComposeSubmission {
  const defaultName = jobNameFrom(imageName(job.image));
  const resources = {
    ...(job.cpus === null ? {} : { cpus: job.cpus }),
    ...(job.memory === null ? {} : { memory: job.memory }),
  };
  const limited = Object.keys(resources).length > 0;
  const deploy = {
    ...(job.replicas === null ? {} : { replicas: replicaCount(job.replicas) }),
    ...(limited ? { resources: { limits: resources } } : {}),
    ...(job.constraints.length === 0 ? {} : { placement: { constraints: job.constraints } }),
  };
  const orch = {
    ...(job.type === undefined ? {} : { type: serviceType(job.type) }),
    ...(job.domains && { domain: job.domains.map((name) => ({ name, port: job.domainPort })) }),
  };
  const service = {
    image: job.image,
    // Set this explicitly. Otherwise the replicas and limits below would decide whether a finished
    // program is restarted.
    restart: job.type?.endsWith("batch") === true ? "on-failure:2" : "on-failure",
    ...(Object.keys(orch).length === 0 ? {} : { "x-orch": orch }),
    ...(job.command.length === 0 ? {} : { command: job.command }),
    ...(job.publish.length === 0 ? {} : { ports: job.publish }),
    ...(job.env.length === 0 ? {} : { environment: job.env.map(withValue) }),
    ...(Object.keys(deploy).length === 0 ? {} : { deploy }),
  };
  // Double each dollar sign, because a single one would begin a variable in a Compose file. The
  // shell has already replaced the user's variables.
  const services = { [job.name ?? defaultName]: service };
  const compose = JSON.stringify({ services }, null, 2).replaceAll("$", "$$$$");
  return {
    content: { compose },
    file: "orch run",
    name: job.name,
    defaultName,
    origin: { kind: "image" },
    warnings: [],
    images: new Map([[job.name ?? defaultName, job.image]]),
    builds: [],
  };
}

/**
 * Returns the last part of an image's name without its tag: `web` for `registry:5000/team/web:1`.
 */
function imageName(image: string): string {
  const last = image.slice(image.lastIndexOf("/") + 1);
  return last.replace(/[:@].*$/, "");
}

function serviceType(text: string): string {
  if (["service", "system", "batch", "system-batch"].includes(text)) return text;
  const hint =
    "Use service, system (in Swarm: global), batch (replicated-job) or system-batch (global-job). A schedule needs a file with `x-orch.schedule`.";
  throw usageError(`Invalid --type "${text}"`, hint);
}

function replicaCount(text: string): number {
  if (/^\d{1,6}$/.test(text)) return Number(text);
  throw usageError(`Invalid --replicas "${text}"`, "Give a whole number, such as 3.");
}
