import { isIP } from "node:net";
import { messageOf } from "../../../lib/errors.ts";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import { isMultiaddr } from "../../network/libp2p/address.ts";
import { usage } from "./flags.ts";

/** Reads `--listen`, `--advertise` and `--api`. A wrong value throws OrchError usage. */

/** Labels with dots between them. The last one is no number, or it would be a wrong IP address. */
const HOST_NAME = /^(?:[\p{L}\d_-]+\.)*(?!\d+\.?$)[\p{L}\d_-]+\.?$/u;

/** The multiaddr of an address that was given as host:port or as a multiaddr. */
export function multiaddrOf(flag: "listen" | "advertise", word: string): string {
  const hint = `Write it as in --${flag} 192.0.2.1:7400, [2001:db8::1]:7400 or node.example.org:7400.`;
  if (word.startsWith("/")) {
    if (isMultiaddr(word)) return word;
    throw usage(flag, `"${word}" is not a multiaddr`, hint);
  }
  const { host, port } = hostPort(flag, word);
  const version = isIP(host);
  const address = `/${version === 0 ? "dns" : `ip${version}`}/${host}/tcp/${port}`;
  if ((version !== 0 || HOST_NAME.test(host)) && isMultiaddr(address)) return address;
  throw usage(flag, `"${host}" is neither an IP address nor a host name`, hint);
}

/**
 * Completes a value of `--advertise` that has no port, with the port on which the node listens.
 * `listen` has multiaddrs. Other values stay as they are.
 */
export function withPort(typed: string, listen: readonly string[]): string {
  const word = typed.trim();
  if (word === "") return typed;
  const host = /^\[(.*)\]$/.exec(word)?.[1] ?? word;
  const isIpv6 = isIP(host) === 6;
  if (!isIpv6 && /[:/[]/.test(word)) return word;
  if (/^(?:0\.0\.0\.0|[0:]+)$/.test(host)) {
    const hint = "Name the address at which other machines reach this one, or leave the flag out.";
    throw usage("advertise", `nobody can connect to "${word}"`, hint);
  }
  const outer = listen.find((address) => !isLoopbackHost(address.split("/")[2] ?? ""));
  const port = /\/tcp\/([1-9]\d*)$/.exec(outer ?? listen[0] ?? "")?.[1];
  if (port !== undefined) return isIpv6 ? `[${host}]:${port}` : `${host}:${port}`;
  const hint = "Add the port, as in --advertise 192.0.2.1:7400.";
  throw usage("advertise", `"${word}" needs a port, because --listen names no fixed one`, hint);
}

/** Earlier releases stored any text as a host. Adds what it drops to `corrections`. */
export function usableAdvertise(stored: string, corrections: string[]): readonly string[] {
  try {
    multiaddrOf("advertise", withPort(stored, ["/ip4/0.0.0.0/tcp/7400"]));
    return [stored];
  } catch (error) {
    corrections.push(`Dropped the stored setting ${messageOf(error)}`);
    return [];
  }
}

export function apiAddress(word: string): { host: string; port: number } {
  const address = hostPort("api", word);
  if (isLoopbackHost(address.host)) return address;
  throw usage(
    "api",
    `the API cannot listen on ${address.host} without TLS`,
    "Use --api 127.0.0.1:7401. For other machines, add --api-tls 0.0.0.0:7443, or use ssh.",
  );
}

export function hostPort(flag: string, word: string): { host: string; port: number } {
  const match = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(word);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port > 65_535) {
    const form = flag === "advertise" ? "a host or host:port" : "host:port";
    const example =
      flag === "advertise"
        ? "192.0.2.1 or [2001:db8::1]:7400"
        : flag === "api-tls"
          ? "0.0.0.0:7443"
          : "127.0.0.1:7400";
    throw usage(flag, `"${word}" is not ${form}`, `Write it as in --${flag} ${example}.`);
  }
  return { host, port };
}
