import { present } from "../../../lib/assert.ts";
import { type Block, ipv4Text } from "../../../lib/net/ip-range.ts";
import type { NodeId } from "../../ids.ts";
import type { NodeFacts, NodeRecord } from "../../nodes/node-record.ts";
import { serviceBlock, subnetAt, subnetCount, taskBlock } from "../../overlay/addresses.ts";
import { addressesOf, type FormerAddress } from "../../overlay/address-records.ts";
import { needsAddress } from "../../overlay/membership.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import { byService } from "../../jobs/service-index.ts";
import { predates } from "../../replay-rules.ts";

/*
 * Hands out the addresses of the overlay. Each pool is used round-robin, because a node without a
 * manager still sends packets to the earlier owner of an address.
 */

/** Returns the facts with the node's subnet. It gets one when it first carries the overlay. */
export function withSubnet(
  tables: Tables,
  old: NodeRecord | undefined,
  facts: NodeFacts,
): NodeFacts & Pick<NodeRecord, "subnet"> {
  const subnet = old?.subnet ?? (facts.overlay?.kind === "on" ? freeSubnet(tables) : null);
  if (subnet !== null) return { ...facts, subnet };
  // Facts keep fields that this version does not know, so a node could name a subnet itself.
  const bare: NodeFacts & { subnet?: string } = { ...facts };
  delete bare.subnet;
  return bare;
}

function freeSubnet(tables: Tables): string | null {
  const range = tables.cluster.overlayRange;
  const used = new Set([...tables.nodes.rows.values()].map(({ subnet }) => subnet));
  return take(tables, "nodes", subnetCount(range), (n) => subnetAt(range, n), used);
}

/** Returns the address of a new task, or null if it needs none. The node must have room for it. */
export function taskAddress(tables: Tables, node: NodeId, service: ServiceSpec): string | null {
  if (!needsAddress(service)) return null;
  const subnet = present(tables.nodes.rows.get(node)?.subnet, "the node carries the overlay");
  const address = takeFrom(
    tables,
    subnet,
    taskBlock(subnet),
    tables.tasks.allocated(node).addresses,
  );
  return present(address ?? undefined, "the node has a free address");
}

/**
 * Returns an address for each of these new services of a job, or null if there are too few. A
 * service that was removed gets the one that it had.
 */
export function serviceAddresses(
  tables: Tables,
  job: string,
  services: readonly string[],
): string[] | null {
  if (services.length === 0) return [];
  const isInUse = (address: string): boolean => tables.jobs.rows.hasAny(addressesOfJob, address);
  const leaving = tables.jobs.rows.get(job);
  const isReplaced =
    leaving?.removing === true && !predates(tables.cluster.featureLevel, "former-addresses");
  const inherited = addressesOf(isReplaced ? leaving.spec : undefined);
  const taken = new Set<string>();
  const kept = services.map((name) => {
    const former = tables.formerAddresses.rows.get(`${job}.${name}`)?.address;
    const isFree = former !== undefined && !isInUse(former) && !taken.has(former);
    const address = inherited.get(`${job}.${name}`) ?? (isFree ? former : null);
    if (address !== null) taken.add(address);
    return address;
  });
  const count = services.length - taken.size;
  const isUsed = (address: string): boolean => taken.has(address) || isInUse(address);
  const isPromised = (address: string): boolean =>
    isUsed(address) || tables.formerAddresses.rows.hasAny(addressOfRow, address);
  const fresh = freeAddresses(tables, count, isPromised) ?? freeAddresses(tables, count, isUsed);
  return fresh && kept.map((address) => address ?? present(fresh.shift(), "there are enough"));
}

function freeAddresses(tables: Tables, count: number, has: Used["has"]): string[] | null {
  const { first, size } = serviceBlock(tables.cluster.overlayRange);
  const block = { first: first + 1, size: size - 2 };
  // A refusal must not move the cursor, so look ahead first.
  const start = tables.addressCursors.rows.get("services")?.next ?? 0;
  let free = 0;
  for (let i = 0; i < block.size && free < count; i++)
    if (!has(ipv4Text(block.first + ((start + i) % block.size)))) free += 1;
  if (free < count) return null;
  return Array.from({ length: count }, () =>
    present(takeFrom(tables, "services", block, { has }) ?? undefined, "an address is free"),
  );
}

function addressOfRow({ address }: FormerAddress): readonly string[] {
  return [address];
}

const addressesOfJob = byService(({ overlay }) => (overlay?.address ? [overlay.address] : []));

type Used = Pick<ReadonlySet<string>, "has">;

function takeFrom(tables: Tables, pool: string, block: Block, used: Used): string | null {
  return take(tables, pool, block.size, (n) => ipv4Text(block.first + n), used);
}

function take(
  tables: Tables,
  pool: string,
  size: number,
  textOf: (n: number) => string,
  used: Used,
): string | null {
  const start = tables.addressCursors.rows.get(pool)?.next ?? 0;
  for (let i = 0; i < size; i++) {
    const text = textOf((start + i) % size);
    if (used.has(text)) continue;
    tables.addressCursors.put({ pool, next: (start + i + 1) % size });
    return text;
  }
  return null;
}
