import { unreachable } from "../../lib/assert.ts";
import type { Identity } from "./merge-rules.ts";
import { splitMount } from "./mount.ts";
import { valueText } from "./scalar.ts";
import { textTree, type Tree } from "./tree.ts";

/**
 * Removes the items of a list that a later item replaces. The later item takes the place of the
 * earlier one, as in Docker Compose.
 */
export function withoutReplaced(items: readonly Tree[], identity: Identity): readonly Tree[] {
  const singles = identity === "port" ? withSeparatePorts(items) : items;
  const found = new Map<string, Tree>();
  for (const [index, item] of singles.entries())
    found.set(idOf(item, identity) ?? `#${String(index)}`, item);
  return found.size === singles.length ? items : [...found.values()];
}

/** Returns null for an invalid item, which never counts as a duplicate. */
function idOf(item: Tree, identity: Identity): string | null {
  const text = item.kind === "scalar" ? valueText(item) : null;
  switch (identity) {
    case "text":
      return text;
    case "port":
      return portId(item);
    case "target": {
      const target = text === null ? textAt(item, "target") : splitMount(text)?.target;
      return target?.replace(/(?<=.)\/+$/, "") ?? null;
    }
    case "secret":
    case "config": {
      const source = text ?? textAt(item, "source");
      const folder = identity === "secret" ? "/run/secrets/" : "/";
      return textAt(item, "target") ?? (source === null ? null : folder + source);
    }
    default:
      return unreachable(identity);
  }
}

function textAt(tree: Tree, key: string): string | null {
  const value = tree.kind === "map" ? tree.entries.get(key)?.value : undefined;
  return value?.kind === "scalar" && value.value !== null ? valueText(value) : null;
}

interface ShortPort {
  /** The host address and the colon after it; empty if there is none. */
  readonly address: string;
  readonly published: string;
  readonly target: string;
  readonly protocol: string;
}

function splitPort(text: string): ShortPort | null {
  const parts =
    /^(?<address>(?:\[[^\]]*\]|[^:]*):(?=[^:]*:))?(?:(?<published>[\d-]*):)?(?<target>[\d-]+)(?:\/(?<protocol>\w+))?$/.exec(
      text,
    )?.groups;
  if (parts === undefined) return null;
  const { address = "", published = "", target = "", protocol = "tcp" } = parts;
  return { address, published, target, protocol };
}

function portId(item: Tree): string | null {
  if (item.kind === "scalar") {
    const port = splitPort(valueText(item));
    if (port === null) return null;
    return `${port.address}${port.published}:${port.target}/${port.protocol}`;
  }
  const target = textAt(item, "target");
  if (target === null) return null;
  const address = textAt(item, "host_ip");
  const from = `${address === null ? "" : `${address}:`}${textAt(item, "published") ?? ""}`;
  return `${from}:${target}/${textAt(item, "protocol") ?? "tcp"}`;
}

/** The most ports that the ranges of a list are expanded to. Wider ranges stay whole. */
const MAX_WRITTEN_PORTS = 512;

/**
 * Expands port ranges, so that one port can replace a part of a range. A range of host ports for
 * one container port is not expanded, because it means any one port of the range.
 */
function withSeparatePorts(items: readonly Tree[]): readonly Tree[] {
  let left = MAX_WRITTEN_PORTS;
  return items.flatMap((item) => {
    const port = item.kind === "scalar" ? splitPort(valueText(item)) : null;
    const targets = port === null ? null : rangeOf(port.target);
    if (port === null || targets === null || targets.count === 1) return [item];
    const hosts = port.published === "" ? null : rangeOf(port.published);
    if (targets.count > left || (hosts !== null && hosts.count !== targets.count)) return [item];
    left -= targets.count;
    return Array.from({ length: targets.count }, (_, offset) => {
      const host = hosts === null ? "" : `${String(hosts.first + offset)}:`;
      const target = `${String(targets.first + offset)}/${port.protocol}`;
      return textTree(`${port.address}${host}${target}`, item.at);
    });
  });
}

function rangeOf(text: string): { readonly first: number; readonly count: number } | null {
  const match = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text);
  if (match === null) return null;
  const first = Number(match[1]);
  const count = Number(match[2] ?? match[1]) - first + 1;
  return count >= 1 ? { first, count } : null;
}
