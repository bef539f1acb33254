/* What the device has, and the commands that turn it into what it should have. No I/O. */

/** A packet of this size still fits into 1,500 bytes with the headers of WireGuard and IPv6. */
export const TUNNEL_MTU = 1_420;
/** Keeps the way through a NAT open. */
const KEEPALIVE_SECONDS = "25";

export interface DevicePeer {
  readonly endpoint: string | null;
  readonly subnets: readonly string[];
  /** The time of the last handshake since 1970. Zero if there was none. */
  readonly handshakeSeconds: number;
}

export interface DeviceSettings {
  readonly publicKey: string;
  readonly port: number;
  /** By public key. */
  readonly peers: ReadonlyMap<string, DevicePeer>;
}

export interface WantedPeer {
  readonly subnets: readonly string[];
  /** Used only for a new session, because WireGuard may have learned a better one. */
  readonly endpoint: string | null;
  readonly needsNewSession: boolean;
}

export interface DeviceRoute {
  readonly source: string;
  readonly mtu: number;
}

/** Reads the output of `wg show DEVICE dump`. */
export function parseDump(text: string): DeviceSettings {
  const [own = [], ...lines] = text
    .trim()
    .split("\n")
    .map((line) => line.split("\t"));
  const peers = new Map<string, DevicePeer>();
  for (const [key = "", , endpoint = "", subnets = "", handshake] of lines) {
    peers.set(key, {
      endpoint: endpoint === "(none)" ? null : endpoint,
      subnets: subnets === "(none)" ? [] : subnets.split(","),
      handshakeSeconds: Number(handshake),
    });
  }
  return { publicKey: own[1] ?? "", port: Number(own[2]), peers };
}

/** Reads the output of `ip route show dev DEVICE`, by destination. */
export function parseDeviceRoutes(text: string): ReadonlyMap<string, DeviceRoute> {
  return new Map(
    [...text.matchAll(/^([\d./]+) .*$/gm)].map(([line, destination = ""]) => [
      destination,
      {
        source: / src (\S+)/.exec(line)?.[1] ?? "",
        mtu: Number(/ mtu (\d+)/.exec(line)?.[1] ?? TUNNEL_MTU),
      },
    ]),
  );
}

/** The arguments for `wg set`, one list for each peer. The removals must run first. */
export function peerChanges(
  present: ReadonlyMap<string, DevicePeer>,
  wanted: ReadonlyMap<string, WantedPeer>,
): Readonly<Record<"removals" | "updates", readonly (readonly string[])[]>> {
  // WireGuard ends a session only when its peer is removed.
  const removals = [...present.keys()]
    .filter((key) => wanted.get(key)?.needsNewSession ?? true)
    .map((key) => ["peer", key, "remove"]);
  const updates = [...wanted].flatMap(([key, { subnets, endpoint, needsNewSession }]) => {
    const kept = needsNewSession ? undefined : present.get(key);
    const allowed = subnets.toSorted().join(",");
    const words = ["peer", key, "allowed-ips", allowed];
    if (kept !== undefined) return kept.subnets.toSorted().join(",") === allowed ? [] : [words];
    if (endpoint !== null) words.push("endpoint", endpoint);
    return [[...words, "persistent-keepalive", KEEPALIVE_SECONDS]];
  });
  return { removals, updates };
}

/** The lines for `ip -batch`. `wanted` has the MTU of each destination. */
export function routeChanges(
  present: ReadonlyMap<string, DeviceRoute>,
  wanted: ReadonlyMap<string, number>,
  { device, source }: Readonly<Record<"device" | "source", string>>,
): readonly string[] {
  return [
    ...[...wanted]
      .filter(([to, mtu]) => present.get(to)?.mtu !== mtu || present.get(to)?.source !== source)
      .map(([to, mtu]) => `route replace ${to} dev ${device} src ${source} mtu ${mtu}`),
    ...[...present.keys()]
      .filter((to) => !wanted.has(to))
      .map((to) => `route del ${to} dev ${device}`),
  ];
}
