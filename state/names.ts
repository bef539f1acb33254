import { isPlain } from "../lib/plain.ts";

/** These are the patterns that names and ids must match. */

/**
 * The name of a job or a config. It has no dots, because the first dot in the name of a slot,
 * `<job>.<service>.<n>`, ends the job's name.
 */
export const NAME: RegExp = /^[a-z0-9][a-z0-9_-]{0,62}$/;
export const NAME_RULE =
  "must have 1 to 63 characters (a-z, 0-9, - and _) and start with a letter or digit";

/** The jobs of a token: a name, in which each `*` stands for any text. */
export const JOB_PATTERN: RegExp = /^[a-z0-9*][a-z0-9_*-]{0,62}$/;
export const JOB_PATTERN_RULE = "must be the name of a job, in which * stands for any text";
/** Each role has all rights of those after it. */
export const TOKEN_ROLES = ["admin", "deploy", "view"] as const;
export const MAX_TOKEN_LIFETIME_MS: number = 100 * 365 * 86_400_000;

/** The name of a service: what Docker Compose allows, within the length of a name in DNS. */
export const SERVICE_NAME: RegExp = /^[\w.-]{0,62}[\w-]$/;
export const SERVICE_NAME_RULE =
  "must have 1 to 63 characters (letters, digits, -, _ and .), and not end with a dot";
/** The characters of a service's name at feature level 1. See `isPlainServiceName`. */
export const PLAIN_SERVICE_NAME: RegExp = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

/** Whether a text can be the name of a service. Objects cannot have `__proto__` as a plain key. */
export function isServiceName(text: string): boolean {
  return SERVICE_NAME.test(text) && text !== "__proto__";
}

/**
 * Whether feature level 1 allows this name for a service. It starts with a letter or digit, and
 * does not end like a slot, with a dot and a number.
 */
export function isPlainServiceName(text: string): boolean {
  return PLAIN_SERVICE_NAME.test(text) && !/\.\d*$/.test(text);
}

/**
 * Converts the name of a folder or an image to a job name, by the rules of Compose. Returns an
 * empty text if no valid character is left.
 */
export function jobNameFrom(text: string): string {
  return text
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, "")
    .replace(/^[_-]+/, "")
    .slice(0, 63);
}

/**
 * The name of a named volume. The limit leaves room for the job's name, because the engine's volume
 * is called `<job>_<name>` and must fit into a file name.
 */
export const VOLUME_NAME: RegExp = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$/;

/** The name of a config or a secret. Compose files use names such as `nginx.conf`. */
export const CONFIG_NAME: RegExp = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$/;
export const CONFIG_NAME_RULE =
  "must have 1 to 64 characters (letters, digits, dots, dashes and underscores) and start with a letter or digit";

/** The host of a registry in lower case, with its port if it has one. */
export const REGISTRY_HOST: RegExp =
  /^(?:[a-z0-9][a-z0-9.-]{0,127}|\[[0-9a-f:]{2,45}\])(?::\d{1,5})?$/;
/**
 * The login to a registry is the secret `registry:<host>`. No job can mount it, because CONFIG_NAME
 * allows no colon. A login that came through the Docker API is `registry:<host>/<path>`.
 */
export const LOGIN_PREFIX = "registry:";

export function isLoginName(name: string): boolean {
  const host = name.slice(LOGIN_PREFIX.length).replace(/\/[a-z0-9][a-z0-9._/-]{0,254}$/, "");
  return name.startsWith(LOGIN_PREFIX) && REGISTRY_HOST.test(host);
}

const DOMAIN = /^(?:(?!-)[a-z0-9-]{1,63}(?<!-)\.)*(?!-|\d+$)[a-z0-9-]{1,63}(?<!-)$/;

/** Whether a text is a domain in lower case and ASCII. An IP address is none. */
export function isDomain(text: string): boolean {
  return text.length <= 253 && DOMAIN.test(text);
}

/** Whether a text is a wildcard such as `*.example.com`. No client accepts `*.com`. */
export function isWildcard(text: string): boolean {
  return /^\*\.[^.]+\./.test(text) && isDomain(text.replace("*", "x"));
}

/** Whether a route's domain is this host or its wildcard. A `*` stands for exactly one label. */
export function covers(domain: string, host: string): boolean {
  return domain === host || domain === host.replace(/^[\w-]+\./, "*.");
}

/** The configs and secrets of the ingress have names such as `ingress:own:*.example.com`. */
export const INGRESS_PREFIX = "ingress:";
/** The config that exists once the ingress has been enabled. */
export const INGRESS_SETTINGS: string = `${INGRESS_PREFIX}settings`;
/** The config with the floating address and the hook. */
export const INGRESS_FAILOVER: string = `${INGRESS_PREFIX}failover`;
/** The config that exists while the page is published. */
export const INGRESS_PAGE: string = `${INGRESS_PREFIX}page`;

export function isIngressName(name: string): boolean {
  return /^ingress:[a-z]{1,16}(?::[a-z0-9.*-]{1,253})?$/.test(name);
}

/** The password and the keys of a backup target are the secret `backup:<target>`. */
export const BACKUP_PREFIX = "backup:";

export function isBackupName(name: string): boolean {
  return /^backup:[a-z0-9-]{1,40}$/.test(name);
}

/** The address of a receiver of notifications is the secret `notify:<receiver>`. */
export const RECEIVER_PREFIX = "notify:";
export const RECEIVER_KINDS = ["json", "slack", "discord", "ntfy", "email", "heartbeat"] as const;
export const RECEIVER_TOPICS = ["deployments", "images"] as const;
export const RECEIVER_NAME: RegExp = /^[a-z0-9][a-z0-9-]{0,39}$/;
export const RECEIVER_NAME_RULE =
  "must have 1 to 40 characters (a-z, 0-9 and -) and start with a letter or digit";

export function isReceiverName(name: string): boolean {
  return name.startsWith(RECEIVER_PREFIX) && RECEIVER_NAME.test(name.slice(RECEIVER_PREFIX.length));
}

/** The secret with the key and the certificate of the API's CA. */
export const API_CA_SECRET = "api:ca";

/** Whether a secret has one of the reserved names that came with feature level 3. */
export function isLevel3Name(name: string): boolean {
  return isBackupName(name) || isReceiverName(name) || name === API_CA_SECRET;
}

/**
 * The secrets that orch keeps for a job: its variables, those of its previews, the files that it
 * was last run from, and the credentials of its repository.
 */
export const JOB_SECRETS = ["env", "preview-env", "source", "git"] as const;
export type JobSecret = (typeof JOB_SECRETS)[number];

/** The ingress takes webhooks at this path of every domain. The name of the job follows it. */
export const HOOK_PATH = "/.well-known/orch/git/";

export function jobSecretName(kind: JobSecret, job: string): string {
  return `${kind}:${job}`;
}

export function readJobSecretName(name: string): { kind: JobSecret; job: string } | null {
  const kind = JOB_SECRETS.find((each) => name.startsWith(`${each}:`));
  const job = name.slice(`${kind}:`.length);
  return kind !== undefined && NAME.test(job) ? { kind, job } : null;
}

export function isJobSecretName(name: string): boolean {
  return readJobSecretName(name) !== null;
}

/** Whether orch itself keeps this config or secret, so that no service can use it. */
export function isReservedName(name: string): boolean {
  return isLoginName(name) || isIngressName(name) || isLevel3Name(name) || isJobSecretName(name);
}

/** The name of the engine's driver for a volume. A plugin has a name like that of an image. */
export const VOLUME_DRIVER: RegExp = /^[A-Za-z0-9][A-Za-z0-9_.:/-]{0,254}$/;

/** The name of an environment variable. */
export const VARIABLE_NAME: RegExp = /^(?:[^="\\\0\s]|[^=\0]{2,})$/;

/** The name that a node has in its settings. */
export const NODE_NAME: RegExp = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;
export const NODE_NAME_RULE =
  "must have 1 to 63 characters (letters, digits, -, _ and .) and start with a letter or digit";
/** The name that a node has in the cluster. A number is added if another node has the same name. */
export const UNIQUE_NODE_NAME: RegExp = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}(?:-\d{1,9})?$/;

/** The name of a node's label. Constraints refer to it as `node.labels.<name>`. */
export const LABEL_KEY: RegExp = /^[A-Za-z0-9][A-Za-z0-9._/-]{0,127}$/;

/** The text form of a libp2p peer id. */
export const NODE_ID: RegExp = /^[\w-]{1,128}$/;

/**
 * The id of a task: `<log index in base 36>-<n>`. A worker uses it as the name of the task's
 * folder, so it must never contain a slash or two dots.
 */
export const TASK_ID: RegExp = /^[0-9a-z]{1,11}-\d{1,9}$/;

/** The maximum length of a text with which a node describes itself, such as its datacenter. */
export const MAX_LINE = 1000;

/** Whether a text is a single line of plain text with at most MAX_LINE characters. */
export function isLine(text: string): boolean {
  return text.length <= MAX_LINE && isPlain(text);
}

/** The longest text that says who sent a version of a job. */
export const MAX_SENDER_LENGTH = 128;
/** The most characters of all flags that a version of a job remembers. */
export const MAX_FLAGS_LENGTH = 500;

/** HTTP statuses, or classes of them, such as `404,5xx`. */
export const STATUS_LIST: RegExp = /^[1-5](?:\d\d|xx)(?:,[1-5](?:\d\d|xx)){0,19}$/;

/** Each container that a take-over removes stays as a tag of this image. */
export const SAVED_IMAGE = "orch-replaced";
