import { assert } from "../assert.ts";

/** A block of IPv4 addresses: its first address as a number, and how many addresses it has. */
export interface Block {
  readonly first: number;
  readonly size: number;
}

/**
 * Whether an IP address is equal to `range`, or lies in it if `range` is an IPv4 subnet such as
 * 10.0.0.0/8.
 */
export function isInRange(address: string, range: string): boolean {
  return address === range || (ipv4Number(address) !== null && overlap(address, range));
}

/** Whether two IPv4 subnets or addresses have an address in common. */
export function overlap(one: string, other: string): boolean {
  const [a, b] = [parseBlock(one), parseBlock(other)];
  return a !== null && b !== null && a.first < b.first + b.size && b.first < a.first + a.size;
}

/** Reads an IPv4 subnet such as 10.0.0.0/8, or a single address. Null if the text is neither. */
export function parseBlock(text: string): Block | null {
  const [base = "", bits = "32", ...more] = text.split("/");
  const number = ipv4Number(base);
  if (number === null || more.length > 0 || !/^\d{1,2}$/.test(bits) || Number(bits) > 32)
    return null;
  const size = Number(1n << BigInt(32 - Number(bits)));
  return { first: number - (number % size), size };
}

/** Like `parseBlock`, for a text that was checked before. */
export function blockOf(text: string): Block {
  const block = parseBlock(text);
  assert(block !== null, "a subnet is checked before it is used");
  return block;
}

export function blockText({ first, size }: Block): string {
  return `${ipv4Text(first)}/${33 - size.toString(2).length}`;
}

export function ipv4Text(number: number): string {
  return `${number >>> 24}.${(number >>> 16) & 255}.${(number >>> 8) & 255}.${number & 255}`;
}

export function ipv4Number(text: string): number | null {
  if (!/^\d{1,3}(?:\.\d{1,3}){3}$/.test(text)) return null;
  const parts = text.split(".").map(Number);
  return parts.some((part) => part > 255) ? null : parts.reduce((sum, part) => sum * 256 + part, 0);
}
