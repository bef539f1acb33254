import { existsSync, readFileSync } from "node:fs";
import { availableParallelism, totalmem } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { parseDurationMs } from "../../../lib/duration.ts";
import { plain, plainJson } from "../../../lib/plain.ts";
import type { DriverName } from "../../../state/spec.ts";
import { type DeviceSettings, readDeviceSettings } from "./devices.ts";
import { apiAddress, multiaddrOf, usableAdvertise, withPort } from "./addresses.ts";
import { type ApiTlsSettings, apiTlsSettings, checkCertificateFiles } from "./api-tls.ts";
import { messageOf } from "../../../lib/errors.ts";
import { isLine, LABEL_KEY, MAX_LINE, NODE_NAME } from "../../../state/names.ts";
import { DATA_DIR, type Flag, isRoot, type Setting, SETTINGS, usage } from "./flags.ts";

/**
 * The settings of a node. Flags win over `ORCH_*` variables, variables win over `orch.yaml`, and
 * that file wins over the defaults.
 */
export interface NodeSettings {
  readonly name: string;
  readonly listen: readonly string[];
  readonly advertise: readonly string[];
  /** Whether this node looks for other nodes by multicast DNS, and can be found by them. */
  readonly discovery: boolean;
  readonly api: { readonly host: string; readonly port: number };
  readonly apiTls: ApiTlsSettings | null;
  readonly dockerApi: DockerSettings;
  readonly dataDir: string;
  readonly datacenter: string;
  readonly labels: Readonly<Record<string, string>>;
  /**
   * The only runtime that this node may use. If null, the node runs plain processes, and also uses
   * Docker when it finds an engine.
   */
  readonly driver: DriverName | null;
  readonly publish: string;
  readonly portRange: { readonly first: number; readonly last: number };
  readonly overlay: boolean;
  /** The range of a new cluster's overlay. Null means that `init` chooses it. */
  readonly overlayRange: string | null;
  readonly vote: boolean;
  readonly worker: boolean;
  /** While this node is the manager, it replaces a voter or standby that is away for this long. */
  readonly replaceAfterMs: number;
  /**
   * If more than this share of the nodes goes down at once, the manager waits before it replaces
   * their tasks. Only the current manager's setting counts.
   */
  readonly massFailurePercent: number;
  readonly reserveCpuMilli: number;
  readonly reserveMemoryMib: number;
  readonly devices: DeviceSettings;
  /** Null means that the limit depends on the size of the disk. */
  readonly minFreeDiskMib: number | null;
  /** Null means that the budget depends on the size of the disk. */
  readonly imageBudgetMib: number | null;
  readonly logMaxAgeMs: number;
  /** Null means that the budget depends on the size of the disk. */
  readonly logMaxSizeMib: number | null;
  readonly ephemeral: boolean;
  /**
   * The settings that were given and not left to the defaults. They are stored for the next
   * `orch node start`.
   */
  readonly explicit: ExplicitSettings;
  /** One line for each stored value that is no longer allowed, and was dropped or changed. */
  readonly corrections: readonly string[];
}

export interface DockerSettings {
  /** The well-known path of the socket. Null if the node must not create it. */
  readonly link: string | null;
  /** The name or number of a group that may use the socket. */
  readonly group: string | null;
}

const REPLACE_AFTER_LEAST_MS = 5_000;

/** The values of each flag, by the flag's name. */
type ExplicitSettings = Readonly<Record<string, readonly string[]>>;

/**
 * The file in the data folder with the settings of the last run, so that `orch node start` needs no
 * flags.
 */
export const SETTINGS_FILE = "settings.json";

/**
 * Settings that are not stored: `data-dir` is needed to find the folder, and `ephemeral` is chosen
 * for each run.
 */
const OF_THIS_RUN: readonly string[] = ["data-dir", "ephemeral"];

type Raw = ReadonlyMap<string, readonly string[]>;

/**
 * Reads the settings. `flags` contains the flags of the command line by name. If `isRestart`, the
 * node has run before, and its stored settings win over the defaults. Throws OrchError usage, which
 * names the wrong flag, variable or file.
 */
export function readSettings(
  flags: ExplicitSettings,
  env: Readonly<Record<string, string | undefined>>,
  file: string | null,
  isRestart: boolean,
): NodeSettings {
  const fromFile = file === null ? {} : readFile(file);
  const said = ({ flag, many }: Setting): readonly string[] | undefined => {
    const variable = env[variableOf(flag)] ?? "";
    const words = many ? variable.split(",") : [variable];
    return flags[flag] ?? (variable === "" ? fromFile[flag] : words);
  };
  const dataDir = (said(DATA_DIR) ?? byDefault(DATA_DIR)).at(-1) ?? "";
  const before = isRestart ? readRemembered(join(dataDir, SETTINGS_FILE)) : {};
  const explicit: Record<string, readonly string[]> = {};
  const corrections: string[] = [];
  const raw = new Map<string, readonly string[]>();
  for (const setting of SETTINGS) {
    const { flag } = setting;
    const words =
      said(setting) ??
      before[flag]
        ?.flatMap((word) => allowed(flag, word, corrections))
        .flatMap((word) => (flag === "advertise" ? usableAdvertise(word, corrections) : [word]));
    if (words !== undefined && !OF_THIS_RUN.includes(flag)) explicit[flag] = words;
    raw.set(flag, words ?? byDefault(setting));
  }
  const settings = settingsOf(raw);
  const typed = [flags["api-tls-cert"], flags["api-tls-key"]].flatMap((words) => words ?? []);
  if (typed.some((word) => word !== "none"))
    checkCertificateFiles(settings.apiTls, explicit["api-tls"] !== undefined);
  refuseBrake(env["ORCH_BRAKE"] ?? "", settings);
  return { ...settings, explicit, corrections };
}

function variableOf(flag: string): string {
  return `ORCH_${flag.toUpperCase().replaceAll("-", "_")}`;
}

function byDefault({ fallback, many }: Setting): readonly string[] {
  return (many ? fallback().split(",") : [fallback()]).filter((word) => word !== "");
}

/** The settings of the last run. Throws if they cannot be read, as the defaults may be wrong. */
function readRemembered(path: string): ExplicitSettings {
  return existsSync(path) ? readFile(path) : {};
}

function settingsOf(raw: Raw): Omit<NodeSettings, "explicit" | "corrections"> {
  for (const [flag, words] of raw) {
    if (words.every(isLine)) continue;
    const hint = "Write it as one line of at most 1000 characters, without control characters.";
    throw usage(flag, "the value cannot be shown on a terminal", hint);
  }
  const all = (flag: Flag): readonly string[] => raw.get(flag) ?? [];
  const one = (flag: Flag): string => all(flag).at(-1) ?? "";
  const driver = one("driver");
  if (driver !== "" && driver !== "docker" && driver !== "process" && driver !== "memory") {
    throw usage("driver", `"${driver}" is not a runtime`, "Use docker or process.");
  }
  const name = one("name");
  if (!NODE_NAME.test(name)) {
    throw usage(
      "name",
      `"${name}" is not a valid name for a node`,
      "Use up to 63 letters, digits, dots, dashes and underscores, and begin with a letter or digit.",
    );
  }
  const listen = all("listen").map((word) => multiaddrOf("listen", word));
  return {
    name,
    listen,
    advertise: all("advertise").map((word) => multiaddrOf("advertise", withPort(word, listen))),
    discovery: !isOn("no-discovery", one("no-discovery")),
    api: apiAddress(one("api")),
    apiTls: apiTlsSettings(one),
    dockerApi: dockerSettings(one),
    dataDir: one("data-dir"),
    datacenter: one("datacenter"),
    labels: Object.fromEntries(all("label").map(label)),
    driver: driver === "" ? null : driver,
    publish: one("publish"),
    portRange: portRange(one("port-range")),
    overlay: !isOn("no-overlay", one("no-overlay")),
    overlayRange: one("overlay-range") || null,
    vote: !isOn("no-vote", one("no-vote")),
    worker: !isOn("no-worker", one("no-worker")),
    replaceAfterMs: replaceAfter(one("replace-after")),
    massFailurePercent: massFailurePercent(one("mass-failure-percent")),
    reserveCpuMilli: cpus(one("reserve-cpus")),
    reserveMemoryMib: memory(one("reserve-memory")),
    devices: readDeviceSettings(one("gpus"), all("generic-resource")),
    minFreeDiskMib: diskSize("min-free-disk", one("min-free-disk")),
    imageBudgetMib: diskSize("image-budget", one("image-budget")),
    logMaxAgeMs: logMaxAge(one("log-max-age")),
    logMaxSizeMib: diskSize("log-max-size", one("log-max-size")),
    ephemeral: isOn("ephemeral", one("ephemeral")),
  };
}

/** Accepts only `true` and `false`, because a misspelt word must not count as `false`. */
function isOn(flag: string, word: string): boolean {
  if (word === "true" || word === "false") return word === "true";
  throw usage(flag, `"${word}" is neither true nor false`, `Use --${flag}, or leave it out.`);
}

function readFile(file: string): Readonly<Record<string, readonly string[]>> {
  let content: unknown;
  try {
    content = parse(readFileSync(file, "utf8"));
  } catch (error) {
    throw usage(
      "config",
      `cannot read ${file}: ${messageOf(error)}`,
      "Repair the file or remove it.",
    );
  }
  if (content === null) return {};
  if (typeof content !== "object" || Array.isArray(content)) {
    throw usage("config", `${file} is not a map of settings`, "Write lines such as `name: web-1`.");
  }
  return Object.fromEntries(
    Object.entries(withoutBrake({ ...content })).map(([key, value]: [string, unknown]) => {
      if (!SETTINGS.some(({ flag }) => flag === key)) {
        const known = SETTINGS.map(({ flag }) => flag).join(", ");
        throw usage("config", `${file}: unknown setting "${key}"`, `The settings are ${known}.`);
      }
      const words: unknown[] = Array.isArray(value) ? value : [value];
      if (words.some((word) => typeof word === "object")) {
        throw usage("config", `${file}: "${key}" must be a text, a number or a list of them`, "");
      }
      return [key, words.map(String)];
    }),
  );
}

/** Release 0.1.0 called the setting `mass-failure-percent` `brake`, and stored it by that name. */
function withoutBrake({ brake, ...rest }: Readonly<Record<string, unknown>>): object {
  return brake === undefined ? rest : { "mass-failure-percent": brake, ...rest };
}

/** An old unit may still set the variable. That is harmless while the stored value equals it. */
function refuseBrake(
  word: string,
  { massFailurePercent: percent }: Pick<NodeSettings, "massFailurePercent">,
): void {
  if (word === "" || Number(word) === percent) return;
  const message = `ORCH_BRAKE is ${word}, but that variable no longer counts, and the value is ${percent}`;
  throw usage("mass-failure-percent", message, "Rename it to ORCH_MASS_FAILURE_PERCENT.");
}

function label(word: string): [string, string] {
  const at = word.indexOf("=");
  if (at <= 0)
    throw usage("label", `"${word}" is not key=value`, "Write it as in --label zone=eu.");
  const key = word.slice(0, at);
  if (LABEL_KEY.test(key)) return [key, word.slice(at + 1)];
  const hint =
    "Use letters, digits, dots, dashes, underscores and slashes, and begin with a letter or digit.";
  throw usage("label", `"${key}" is not a valid name for a label`, hint);
}

function portRange(word: string): { first: number; last: number } {
  const match = /^(\d{1,5})-(\d{1,5})$/.exec(word);
  const first = Number(match?.[1]);
  const last = Number(match?.[2]);
  if (match === null || first < 1 || last > 65_535 || first > last) {
    throw usage(
      "port-range",
      `"${word}" is not a range of ports`,
      "Use a range such as 20000-32000.",
    );
  }
  return { first, last };
}

function replaceAfter(word: string): number {
  const durationMs = parseDurationMs(word);
  if (durationMs !== null && durationMs >= REPLACE_AFTER_LEAST_MS) return durationMs;
  const hint =
    "Use a duration such as 30s. With less than 5s, a restart would cost a node its vote.";
  throw usage("replace-after", `"${word}" is not a duration of at least 5s`, hint);
}

function logMaxAge(word: string): number {
  const durationMs = parseDurationMs(word);
  if (durationMs !== null) return durationMs;
  throw usage("log-max-age", `"${word}" is not a duration`, "Use a duration such as 12h or 30d.");
}

function massFailurePercent(word: string): number {
  const percent = Number(word);
  if (/^\d{1,3}$/.test(word) && percent >= 1 && percent <= 100) return percent;
  const hint =
    "Use a share such as 50. With 100, the tasks of lost nodes are always replaced at once.";
  throw usage("mass-failure-percent", `"${word}" is not a percentage from 1 to 100`, hint);
}

function cpus(word: string): number {
  const value = Number(word);
  const most = availableParallelism();
  if (!/^\d+(\.\d+)?$/.test(word) || value >= most) {
    throw usage(
      "reserve-cpus",
      `"${word}" is not a number of CPUs below ${most}`,
      "Use a number such as 0.5.",
    );
  }
  return Math.round(value * 1000);
}

/** Returns NaN if the word is not a size. */
function mibOf(word: string): number {
  const match = /^(\d+)([mg])$/i.exec(word);
  return Number(match?.[1]) * (match?.[2]?.toLowerCase() === "g" ? 1024 : 1);
}

function diskSize(flag: string, word: string): number | null {
  if (word === "auto") return null;
  const mib = word === "0" ? 0 : mibOf(word);
  if (Number.isSafeInteger(mib)) return mib;
  throw usage(flag, `"${word}" is not a size`, "Use a size such as 10g, 0 or auto.");
}

function memory(word: string): number {
  const mib = mibOf(word);
  const most = Math.floor(totalmem() / 1024 / 1024);
  if (Number.isNaN(mib) || mib >= most) {
    throw usage(
      "reserve-memory",
      `"${word}" is not a size below ${most}m`,
      "Use a size such as 512m.",
    );
  }
  return mib;
}

/** `one` returns the value of a flag, which is empty if the flag was not given. */
function dockerSettings(one: (flag: Flag) => string): DockerSettings {
  const usual = isRoot() && one("ephemeral") !== "true" ? "/run/orch/docker.sock" : "none";
  const link = one("docker-link") || usual;
  const group = one("docker-group") || "none";
  return { link: link === "none" ? null : link, group: group === "none" ? null : group };
}

/** The first release stored any label and any text. Adds what it changes to `corrections`. */
function allowed(flag: string, stored: string, corrections: string[]): readonly string[] {
  const word = plain(stored).slice(0, MAX_LINE);
  const what = `the stored setting --${flag} ${plainJson(stored)}`;
  if (flag === "label" && !LABEL_KEY.test(stored.split("=")[0] ?? "")) {
    corrections.push(`Dropped ${what}, because a label can no longer have this name`);
    return [];
  }
  if (word !== stored)
    corrections.push(`Changed ${what} to "${word}", because it must be one short line`);
  return [word];
}
