import { messageOf } from "../../../../lib/errors.ts";
import { hasProgram, run } from "../command.ts";
import { kernelNames } from "../site.ts";

/*
 * firewalld rejects what arrives on an interface that is in no zone, such as VXLAN in the tunnel.
 * The bridge is left out here, because Docker fails if it cannot put that into a zone of its own.
 */

const ZONE = "--zone=trusted";
const RETRY_MS = 60_000;

/** Keeps the interfaces of a node in a zone. firewalld forgets them at each reload. */
export class Firewalld {
  readonly #tag: string;
  readonly #log: (line: string) => void;
  #work: Promise<void> | null = null;
  #retryAtMs = 0;

  constructor(tag: string, log: (line: string) => void) {
    this.#tag = tag;
    this.#log = log;
  }

  /** Never throws. Calls may overlap. */
  tend(): Promise<void> {
    this.#work ??= this.#tend().finally(() => (this.#work = null));
    return this.#work;
  }

  /** Waits for the work that has begun, so that it does not undo a removal. */
  async close(): Promise<void> {
    await this.#work;
  }

  async #tend(): Promise<void> {
    if (performance.now() < this.#retryAtMs) return;
    const devices = withoutZone(await firewalldRules(), this.#tag);
    if (devices.length === 0) return;
    const words = [ZONE, ...devices.map((device) => `--add-interface=${device}`)];
    try {
      await run("firewall-cmd", words);
      this.#log(`Put ${devices.join(" and ")} into the zone trusted of firewalld`);
      this.#retryAtMs = 0;
    } catch (error) {
      if (this.#retryAtMs === 0)
        this.#log(
          `firewalld keeps published ports from reaching other nodes (${messageOf(error)}). Run \`firewall-cmd ${words.join(" ")}\`.`,
        );
      this.#retryAtMs = performance.now() + RETRY_MS;
    }
  }
}

/**
 * The rules that firewalld has in the kernel, with either backend. Null if it is not active.
 * `firewall-cmd` is too slow to be asked every few seconds.
 */
export async function firewalldRules(): Promise<string | null> {
  if (!hasProgram("firewall-cmd")) return null;
  const table = await run("nft", ["--terse", "list", "table", "inet", "firewalld"]).catch(() => "");
  if (table.includes("chain filter_INPUT")) return table;
  const listing = await run("iptables", ["-w", "-S"]).catch(() => "");
  return listing.match(/^-[AN] INPUT_(?:ZONES|POLICIES).*$/gm)?.join("\n") ?? null;
}

/** The interfaces of a node that these rules have in no zone, by name or by a wildcard. */
export function withoutZone(rules: string | null, tag: string): readonly string[] {
  if (rules === null) return [];
  const names = [...rules.matchAll(/\b(orch[\w-]*)([*+]?)/g)];
  return devicesOf(tag).filter(
    (device) =>
      !names.some(([, name = "", wildcard]) =>
        wildcard === "" ? device === name : device.startsWith(name),
      ),
  );
}

export async function removeFromFirewalld(tag: string): Promise<void> {
  const rules = await firewalldRules();
  const devices = devicesOf(tag).filter((device) => rules?.includes(device) === true);
  if (devices.length === 0) return;
  const words = devices.map((device) => `--remove-interface=${device}`);
  // This fails if the operator has chosen another zone.
  await run("firewall-cmd", [ZONE, ...words]).catch(() => "");
}

function devicesOf(tag: string): readonly string[] {
  const { tunnel, ingress } = kernelNames(tag);
  return [tunnel, ingress];
}
