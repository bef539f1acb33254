import { randomBytes } from "node:crypto";
import { Resolver } from "node:dns/promises";
import { get } from "node:http";
import { isIPv6 } from "node:net";
import type { Finding } from "./plan.ts";

/* Tries what the authority will try, because it allows only a few failed validations. */

const ANSWER_MS = 4_000;
const MAX_ADDRESSES = 16;
const MAX_BODY_CHARACTERS = 1_000;

export interface Target {
  readonly domain: string;
  readonly port: number;
  readonly thumbprint: string;
  /** The IP addresses that the nodes are known to have. */
  readonly nodeAddresses: ReadonlySet<string>;
}

export interface Visit {
  readonly address: string;
  /** `no-route`: this machine has no way to such an address. `other`: it is not a proxy of orch. */
  readonly outcome: "proxy" | "other" | "refused" | "silent" | "no-route";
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
  return explain(target, await Promise.all(addresses.map((address) => visit(target, address))));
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
  if (outcome !== "other" && isIPv6(address) && visits.some((each) => each.outcome === "proxy"))
    return found(
      `The name has an AAAA record for ${address}, where nobody answers on port ${port}`,
      "Authorities try IPv6 first. Correct or remove this record.",
    );
  if (!nodeAddresses.has(address))
    return found(
      `The name points to an address that is no node: ${address}, where ${outcome === "other" ? "another server" : "nobody"} answers on port ${port}`,
      `Correct the DNS record of ${domain}. If this is your router or load balancer, let it pass port 80 on to the nodes.`,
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

function visit({ domain, port, thumbprint }: Target, address: string): Promise<Visit> {
  const token = randomBytes(32).toString("base64url");
  const path = `/.well-known/acme-challenge/${token}`;
  const signal = AbortSignal.timeout(ANSWER_MS);
  const options = { host: address, port, path, headers: { host: domain }, agent: false, signal };
  return new Promise((resolve) => {
    const request = get(options, (response) => {
      let body = "";
      response.setEncoding("utf8").on("data", (text: string) => {
        body += text;
        if (body.length > MAX_BODY_CHARACTERS) response.destroy();
      });
      response.on("close", () => {
        const isProxy = response.statusCode === 200 && body.trim() === `${token}.${thumbprint}`;
        resolve({ address, outcome: isProxy ? "proxy" : "other" });
      });
    });
    request.on("upgrade", (_, socket) => {
      socket.destroy();
      resolve({ address, outcome: "other" });
    });
    request.on("error", (error) => resolve({ address, outcome: outcomeOf(codeOf(error)) }));
  });
}

function outcomeOf(code: string): Visit["outcome"] {
  if (code === "ECONNREFUSED") return "refused";
  if (["ENETUNREACH", "EADDRNOTAVAIL", "EAFNOSUPPORT"].includes(code)) return "no-route";
  return code.startsWith("HPE_") ? "other" : "silent";
}

function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "unknown";
}
