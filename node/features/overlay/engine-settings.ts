import { existsSync } from "node:fs";
import { readFile, realpath } from "node:fs/promises";
import { isIPv4 } from "node:net";
import { isAbsolute } from "node:path";
import { parseArgs } from "node:util";
import { z } from "zod";
import { messageOf } from "../../../lib/errors.ts";
import { BINDING_OPTION } from "../../../state/overlay/network-options.ts";
import type { EngineBindings } from "../../../state/overlay/rows.ts";
import { run } from "./command.ts";
import type { EngineDns } from "./resolv-conf.ts";

/*
 * The defaults that dockerd gives to containers in its own networks. Its API does not show them, so
 * they are read from its command line and its daemon.json.
 */

const USUAL_FILE = "/etc/docker/daemon.json";
const MTU = "com.docker.network.driver.mtu";

const LIST = { type: "string", multiple: true } as const;
const FLAGS = {
  "config-file": LIST,
  dns: LIST,
  "dns-search": LIST,
  "dns-opt": LIST,
  ip: LIST,
  "default-address-pool": LIST,
  "default-network-opt": LIST,
} as const;

const words = z.array(z.string()).nullish();
const fileSchema = z.object({
  dns: words,
  "dns-search": words,
  "dns-opts": words,
  ip: z.string().nullish(),
  iptables: z.boolean().nullish(),
  "default-address-pools": z.array(z.unknown()).nullish(),
  "default-network-opts": z
    .object({ bridge: z.record(z.string(), z.string()).nullish() })
    .nullish(),
});

export interface EngineSettings {
  readonly dns: EngineDns;
  readonly publishing: { readonly bindings: EngineBindings; readonly usesIptables: boolean };
  /** One sentence or two for each setting that the overlay does not follow. */
  readonly warnings: readonly string[];
}

/** `args`: the arguments of dockerd. `file`: its daemon.json. Throws if that is not valid. */
export function engineSettings(args: readonly string[], file: string): EngineSettings {
  const json = fileSchema.parse(JSON.parse(file.trim() || "{}"));
  const flag = flagsOf(args);
  const bridge = new Map(Object.entries(json["default-network-opts"]?.bridge ?? {}));
  for (const [driver, key = "", value = ""] of flag("default-network-opt").map((o) => o.split("=")))
    if (driver === "bridge") bridge.set(key, value);
  const warnings: string[] = [];
  const ignore = (setting: string, instead: string): void =>
    void warnings.push(`The engine's setting ${setting} does not apply to the overlay. ${instead}`);
  for (const key of bridge.keys())
    if (key !== BINDING_OPTION && key !== MTU)
      ignore(key, "Its own firewall and addresses decide.");
  if (flag("default-address-pool").length + (json["default-address-pools"]?.length ?? 0) > 0)
    ignore("default-address-pools", "Tasks get their addresses from the cluster's range.");
  // The engine does not start if a setting is both a flag and in its file.
  const dns = {
    servers: [...flag("dns").flatMap((list) => list.split(",")), ...(json.dns ?? [])],
    search: [...flag("dns-search"), ...(json["dns-search"] ?? [])],
    options: [...flag("dns-opt"), ...(json["dns-opts"] ?? [])],
  };
  const [networks, defaultBridge] = [bridge.get(BINDING_OPTION), flag("ip").at(-1) ?? json.ip].map(
    (address) => (address && isIPv4(address) && address !== "0.0.0.0" ? address : null),
  );
  const bindings = { ...(networks && { networks }), ...(defaultBridge && { defaultBridge }) };
  const usesIptables =
    json.iptables !== false && !args.some((arg) => /^--iptables=(?:f|0)/i.test(arg));
  return { dns, publishing: { bindings, usesIptables }, warnings };
}

function flagsOf(args: readonly string[]): (name: keyof typeof FLAGS) => readonly string[] {
  const { values } = parseArgs({ args: [...args], options: FLAGS, strict: false });
  return (name) => [values[name]].flat().filter((value) => typeof value === "string");
}

/** Reads the settings once for each process of the engine, and logs what they warn about. */
export class EngineSettingsReader {
  /** Undefined until an engine has been read. */
  dns: EngineDns | undefined;
  publishing: EngineSettings["publishing"] | undefined;
  readonly #log: (line: string) => void;
  /** The folder in /proc of the engine's last known process. Null if none was ever found. */
  #process: string | null = null;
  #reading: Promise<void> | null = null;
  #logged: readonly string[] = [];

  constructor(log: (line: string) => void) {
    this.#log = log;
  }

  /** Reads them again only if the engine has restarted. Never throws. */
  async refresh(socket: string): Promise<void> {
    if (this.#reading === null && this.#process !== null && existsSync(this.#process)) return;
    this.#reading ??= this.#read(socket)
      .catch((error: unknown) => {
        const reason = messageOf(error).replaceAll(/\s+/g, " ");
        return [`Tasks may lack the engine's DNS settings, which cannot be read: ${reason}`];
      })
      .then((lines) => {
        for (const line of lines) if (!this.#logged.includes(line)) this.#log(line);
        this.#logged = lines;
        this.#reading = null;
      });
    await this.#reading;
  }

  /** Returns the lines for the log. */
  async #read(socket: string): Promise<readonly string[]> {
    const folder = await processAt(socket).catch(() => null);
    // The engine is between two processes.
    if (folder === null && this.#process !== null) return this.#logged;
    this.#process = folder;
    const args = folder === null ? [] : (await readFile(`${folder}/cmdline`, "utf8")).split("\0");
    const name = flagsOf(args)("config-file").at(-1) ?? USUAL_FILE;
    // The engine may see other files than the node does, as in a snap.
    const file = `${folder ?? "/proc/self"}/${isAbsolute(name) ? "root" : "cwd"}/${name}`;
    const text = existsSync(file) ? await readFile(file, "utf8") : "";
    const { dns, publishing, warnings } = engineSettings(args, text);
    [this.dns, this.publishing] = [dns, publishing];
    const unseen = `No dockerd was found at ${socket}, so only ${USUAL_FILE} gives its DNS settings`;
    return folder === null ? [unseen, ...warnings] : warnings;
  }
}

/** The folder in /proc of the dockerd that listens on a socket. */
async function processAt(socket: string): Promise<string | null> {
  const wanted = await realpath(socket);
  const listing = await run("ss", ["-Hxlp"]);
  for (const [, path = "", pid] of listing.matchAll(/ (\/.*?) +-?\d+ +\* .*"dockerd",pid=(\d+)/g))
    if ((await realpath(path).catch(() => null)) === wanted) return `/proc/${pid}`;
  return null;
}
