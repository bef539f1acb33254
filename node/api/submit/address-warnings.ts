import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { overlap, parseBlock } from "../../../lib/net/ip-range.ts";
import { mayJoinOverlay } from "../../../state/overlay/networks.ts";
import type { JobContent, JobSpec, ServiceSpec } from "../../../state/spec.ts";

/* Some programs decide by address or subnet, and those of the overlay are not Docker's. */

const SUBNET = /\b\d{1,3}(?:\.\d{1,3}){3}\/\d{1,2}\b/g;
/** Docker's pool, or one of the networks that it makes from that. */
const OF_DOCKER = /^172\.(?:1[6-9]|2\d|3[01])\.0\.0\/1[2-6]$/;

/** Warns of each service that seems to expect Docker's addresses. `range` is the overlay's. */
export function addressWarnings(
  { services }: JobSpec,
  contents: readonly JobContent[],
  range: string,
): readonly ProblemView[] {
  const members = services.filter(mayJoinOverlay);
  return members.flatMap((service) => {
    const subnets = subnetsOf(service, contents);
    // A default route says nothing about the overlay.
    if (subnets.some((each) => !each.endsWith("/0") && overlap(each, range))) return [];
    const path = `services.${service.name}`;
    const ofDocker = subnets.find((each) => OF_DOCKER.test(each));
    if (ofDocker !== undefined) {
      const message = `its settings name Docker's range ${ofDocker}, but containers and proxies have addresses in ${range}`;
      return problemAt(path, message, `If it trusts or allows that range, add ${range}.`);
    }
    if (members.length === 1 || !seemsVpnClient(service)) return [];
    const message = `if it has its own firewall or VPN, it cannot reach the other services, because their addresses in ${range} are outside its subnet`;
    const hint = `Let it reach that range. For gluetun, set FIREWALL_OUTBOUND_SUBNETS=${range}.`;
    return problemAt(path, message, hint);
  });
}

/** NET_ADMIN alone says little, because Pi-hole, Tailscale and servers of WireGuard have it too. */
function seemsVpnClient({ name, image, environment, options }: ServiceSpec): boolean {
  const mayFilter = options.capAdd?.some((each) => /^(?:CAP_)?NET_ADMIN$/i.test(each)) === true;
  return mayFilter && /vpn|gluetun/i.test([name, image, ...Object.keys(environment)].join());
}

function subnetsOf(service: ServiceSpec, contents: readonly JobContent[]): readonly string[] {
  const { environment, entrypoint, command, files } = service;
  const configs = contents
    .filter(({ kind, name }) => kind === "config" && files.some((file) => file.name === name))
    .map(({ data }) => Buffer.from(data, "base64url").toString("latin1"));
  return [Object.values(environment), entrypoint ?? [], command ?? [], configs]
    .flat()
    .flatMap((text) => text.match(SUBNET) ?? [])
    .filter((text) => parseBlock(text) !== null);
}
