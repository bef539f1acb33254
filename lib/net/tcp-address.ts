import { isInRange } from "./ip-range.ts";

/** The parts of a multiaddr such as /ip4/192.0.2.1/tcp/7400. */
export interface TcpAddress {
  /** `ip4`, `ip6`, or one of the kinds of host names. */
  readonly kind: string;
  readonly host: string;
  readonly port: number;
}

const PRIVATE_RANGES = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10"];

/** Reads a multiaddr, and drops its peer id. Null if it is not a host with a TCP port. */
export function parseTcp(address: string): TcpAddress | null {
  const match = /^\/(ip[46]|dns[46]?)\/([\w.:-]{1,253})\/tcp\/(\d{1,5})(?:\/p2p\/\w+)?$/.exec(
    address,
  );
  if (match === null) return null;
  const [, kind = "", host = "", portText] = match;
  const port = Number(portText);
  return port >= 1 && port <= 65_535 ? { kind, host, port } : null;
}

export function tcpText({ kind, host, port }: TcpAddress): string {
  return `/${kind}/${host}/tcp/${port}`;
}

/**
 * Whether `host` is an IP address of a private network or a VPN. Many networks use the same ones,
 * so this does not say which machine answers there.
 */
export function isPrivateHost(host: string): boolean {
  return /^f[cd][\da-f]{2}:/i.test(host) || PRIVATE_RANGES.some((range) => isInRange(host, range));
}

export function isPrivateAddress(address: string): boolean {
  return isPrivateHost(parseTcp(address)?.host ?? "");
}
