import { isIP } from "node:net";
import { hostname, networkInterfaces } from "node:os";
import { parseTcp } from "../../../lib/net/tcp-address.ts";
import { isDomain } from "../../../state/names.ts";
import type { Network } from "../../core/ports/network.ts";
import type { LocalNode } from "../../local-node.ts";
import type { ApiTlsSettings } from "../../machine/settings/api-tls.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { KeyPair } from "../ingress/certificates/kinds.ts";
import type { Vault } from "../secrets/vault.ts";
import { ApiAuthority, MAX_NAMES } from "./authority.ts";
import { NodeCertificate } from "./certificate.ts";
import { ApiRelay } from "./relay.ts";
import { UserFiles } from "./user-files.ts";

/** What the API's server needs to speak TLS. The pairs throw OrchError. */
export interface ApiTls {
  /** The address of `--api-tls`. */
  readonly address: ApiTlsSettings["address"] | null;
  readonly relay: ApiRelay;
  /** The node's certificate from the cluster's CA. */
  readonly ownPair: () => Promise<KeyPair>;
  /** The certificate for `address`, which may be the user's. */
  readonly portPair: () => Promise<KeyPair>;
  isWorker(): boolean;
  stop(): void;
}

interface ApiTlsParts {
  readonly settings: Pick<NodeSettings, "apiTls" | "advertise">;
  readonly loop: Pick<LocalNode, "node" | "request">;
  readonly network: Pick<Network, "isConnected">;
  readonly peers: Peers;
  readonly vault: Pick<Vault, "open" | "seal">;
  readonly log: (line: string) => void;
}

export function apiTlsFeatures(parts: ApiTlsParts): { apiAuthority: ApiAuthority; apiTls: ApiTls } {
  const { settings, loop, peers } = parts;
  const authority = new ApiAuthority(peers, loop, parts.vault);
  const own = new NodeCertificate({
    authority,
    local: loop,
    dateMs: Date.now,
    names: () => namesOf(settings),
  });
  const files = settings.apiTls?.files ? new UserFiles(settings.apiTls.files, parts.log) : null;
  const apiTls: ApiTls = {
    address: settings.apiTls?.address ?? null,
    relay: new ApiRelay(peers, loop, parts.network),
    ownPair: () => own.current(),
    portPair: async () => (await files?.current()) ?? own.current(),
    isWorker: () => loop.node.isWorker,
    stop: () => own.stop(),
  };
  return { apiAuthority: authority, apiTls };
}

/** The names at which curl may reach this node. The CLI needs none of them. */
function namesOf({ apiTls, advertise }: ApiTlsParts["settings"]): readonly string[] {
  if (apiTls === null) return [];
  const names = [
    apiTls.address.host,
    ...advertise.flatMap((address) => parseTcp(address)?.host ?? []),
    hostname(),
    "localhost",
    ...Object.values(networkInterfaces()).flatMap((all = []) => all.map((each) => each.address)),
  ].map((name) => name.toLowerCase());
  const usable = names.filter((name) => isIP(name) !== 0 || isDomain(name));
  return [...new Set(usable)]
    .filter((name) => !/^(0\.0\.0\.0$|::$|fe80:)/.test(name))
    .slice(0, MAX_NAMES);
}
