import { Resolver } from "node:dns/promises";
import { isIPv6 } from "node:net";
import type { IngressProblem } from "../../../../contract/ingress.ts";
import type { Finding } from "./plan.ts";
import { ANSWER_MS, codeOf, type Errand, type Visit, visit } from "./visit.ts";

/* Tries what the authority will try, because it allows only a few failed validations. */

const MAX_ADDRESSES = 16;
const LOOP_HINT =
  "If that is your CDN or tunnel, name its addresses with `orch ingress enable --trusted-proxy SUBNET`, or let it fetch over HTTPS.";

export interface Target {
  readonly domain: string;
  readonly port: number;
  readonly thumbprint: string;
  /** The IP addresses that the nodes are known to have. */
  readonly nodeAddresses: ReadonlySet<string>;
}

/** Never throws. */
export async function probe(target: Target): Promise<Finding> {
  // `dns.lookup` would block threads that write the log, and believe /etc/hosts.
  const resolver = new Resolver({ timeout: ANSWER_MS / 2, tries: 2 });
  const name = target.domain;
  const answers = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  const addresses = answers.flatMap((answer) =>
    answer.status === "fulfilled" ? answer.value.toSorted().slice(0, MAX_ADDRESSES) : [],
  );
  const error = answers
    .flatMap((answer) => (answer.status === "rejected" ? codeOf(answer.reason) : []))
    .find((code) => code !== "ENOTFOUND" && code !== "ENODATA");
  if (addresses.length === 0 && error !== undefined) {
    const message = `The manager cannot look up ${name} (${error})`;
    const hint = "Check the name servers of the domain, and /etc/resolv.conf on the manager.";
    return { problem: { message, hint }, nameExists: true };
  }
  const lookUp = (other: string): Promise<string | undefined> =>
    resolver
      .resolve4(other)
      .catch(() => resolver.resolve6(other))
      .then(
        ([first]) => first,
        () => undefined,
      );
  return probeAddresses(target, addresses, lookUp);
}

/** `securePort` is where visitors reach a server in front of the nodes. Never throws. */
export async function probeAddresses(
  target: Target,
  addresses: readonly string[],
  lookUp: Errand["lookUp"],
  securePort = 443,
): Promise<Finding> {
  const { domain, port, thumbprint, nodeAddresses } = target;
  const at = (origin: string, address: string): Promise<Visit> =>
    visit({ origin, thumbprint, lookUp }, address);
  const visits = await Promise.all(addresses.map((each) => at(`http://${domain}:${port}`, each)));
  const finding = explain(target, visits);
  const front = visits.find((it) => it.outcome === "proxy" && !nodeAddresses.has(it.address));
  if (finding.problem !== null || front === undefined) return finding;
  // The proxies never redirect a challenge, so it passes even if all visitors end in a loop.
  const { outcome, seemsPlain } = await at(`https://${domain}:${securePort}`, front.address);
  if (outcome !== "proxy" || seemsPlain !== true) return finding;
  const message = `The server at ${front.address} passes HTTPS on as plain HTTP, so the proxies redirect its visitors in a loop`;
  return { ...finding, problem: { message, hint: LOOP_HINT } };
}

/** Says what is wrong, given what has answered at each address of the name. */
export function explain(target: Omit<Target, "thumbprint">, visits: readonly Visit[]): Finding {
  const { domain, port, nodeAddresses } = target;
  const found = (message: string, hint: string): Finding => ({
    problem: { message, hint },
    nameExists: visits.length > 0,
    isUnreached: visits.length > 0 && visits.every(({ outcome }) => outcome !== "other"),
  });
  if (visits.length === 0)
    return found(
      `The name ${domain} does not exist in DNS`,
      "Add an A or AAAA record with the address of a node. For a private name, use `orch ingress enable --internal-ca` or `orch cert add`.",
    );
  const tried = visits.filter(({ outcome }) => outcome !== "no-route");
  const bad = (tried.length > 0 ? tried : visits).find(({ outcome }) => outcome !== "proxy");
  if (bad === undefined) return { problem: null, nameExists: true };
  const { address, outcome } = bad;
  const detour = detourOf(domain, bad);
  if (detour !== null) return { problem: detour, nameExists: true };
  if (outcome !== "other" && isIPv6(address) && visits.some((each) => each.outcome === "proxy"))
    return found(
      `The name has an AAAA record for ${address}, where nobody answers on port ${port}`,
      "Authorities try IPv6 first. Correct or remove this record.",
    );
  if (!nodeAddresses.has(address))
    return found(
      `The name points to an address that is no node: ${address}, where ${outcome === "other" ? "another server" : "nobody"} answers on port ${port}`,
      `Correct the DNS record of ${domain}. If this is your router, load balancer or CDN, let it pass port 80 on to the nodes.`,
    );
  if (outcome === "other")
    return found(
      `Another server, or a proxy that lacks the domain, answers on port ${port} of the node at ${address}`,
      "See `orch ingress status`. Start the node if it is down, stop the other server, or remove this address from DNS.",
    );
  return found(
    `Port ${port} of the node at ${address} ${outcome === "refused" ? "is closed" : "does not answer"}`,
    "Open the port in the firewall, and check with `orch ingress status` that this node's proxy serves.",
  );
}

/** What a CDN or another server in front has done with the challenge. Null if none shows. */
function detourOf(domain: string, bad: Visit): IngressProblem | null {
  const { address, outcome, movedTo, status, isRelayed } = bad;
  const elsewhere = `If it is not yours, correct the DNS record of ${domain}.`;
  const spare = "Let it pass /.well-known/acme-challenge/ on to the nodes";
  if (outcome === "loop")
    return { message: `The server at ${address} redirects in a loop`, hint: LOOP_HINT };
  if (movedTo === undefined) {
    if (isRelayed !== true) return null;
    const message = `A CDN or proxy at ${address} answers the challenge with the status ${status}`;
    return { message, hint: `${spare}, without a login or a check for bots. ${elsewhere}` };
  }
  const moved = `The server at ${address} redirects the challenge to ${movedTo}`;
  const hint = `${spare} in plain HTTP, without a redirect.`;
  if (outcome === "astray")
    return { message: `${moved}, and changes its path or name`, hint: `${hint} ${elsewhere}` };
  const answer = status === undefined ? "nobody answers" : `it gets the status ${status}`;
  const strict = "A CDN that verifies the nodes' certificate fails until they have one.";
  return {
    message: `${moved}, where ${answer}`,
    hint: `${hint} ${(status ?? 0) >= 500 ? strict : elsewhere}`,
  };
}
