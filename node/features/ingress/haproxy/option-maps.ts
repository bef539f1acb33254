import { ipv4Number } from "../../../../lib/net/ip-range.ts";
import { type Route, routeName } from "../../../../state/ingress/routes.ts";
import type { Guards } from "../guards/offer.ts";
import { plainPath } from "./spellings.ts";

/* The entries of the maps that hold the values of routes' options. maps.ts describes them. */

type Entry = readonly [key: string, value: string];

/** In the map `headers`, the value of a header that is removed. No base64 is that short. */
export const NO_VALUE = "-";

/** In the map `headers`, it stands in the place of a name. */
export const OUTAGE_PAGE = "+page";

export function headerEntries(route: Route): readonly Entry[] {
  // HAProxy would write a line end as %0A.
  const html = route.outagePage?.replaceAll(/\p{Cc}/gu, " ");
  const page = html === undefined ? {} : { [OUTAGE_PAGE]: html };
  return Object.entries({ ...route.headers, ...page }).map(([name, value]) => [
    `${routeName(route)}|${name}`,
    value === "" ? NO_VALUE : Buffer.from(value).toString("base64url"),
  ]);
}

export function guardEntry({ domain, path }: Pick<Route, "domain" | "path">): Entry {
  const plain = plainPath(path);
  const hex = Buffer.from(plain, "latin1").toString("hex").toUpperCase();
  return [`${domain}/${hex}`, String(plain.length)];
}

/** The digests come first, so that a stamp never lacks them. */
export function loginEntries(guards: Guards | undefined): readonly Entry[] {
  return (guards?.secrets ?? []).flatMap(({ id, stamp, digests }): readonly Entry[] => [
    ...digests.map((digest): Entry => [digest, "1"]),
    [id, stamp],
  ]);
}

/** A map of addresses cannot have a route in its keys. So a subnet becomes up to 8 prefixes. */
export function subnetEntries(route: Route): readonly Entry[] {
  return (route.allow ?? []).flatMap((subnet) => {
    const [address = "", length] = subnet.split("/");
    const whole = hexOf(address);
    const wholeBits = Number(length ?? 4 * whole.length);
    const isMapped = wholeBits >= 96 && whole.startsWith(MAPPED);
    const [hex, bits] = isMapped ? [whole.slice(24), wholeBits - 96] : [whole, wholeBits];
    const digits = Math.ceil(bits / 4);
    const count = 2 ** (4 * digits - bits);
    const start = `${routeName(route)}|${hex.length}|${hex.slice(0, Math.max(0, digits - 1))}`;
    const first = Math.floor(Number.parseInt(hex.charAt(digits - 1), 16) / count) * count;
    return Array.from({ length: count }, (_, i): Entry => {
      return [digits === 0 ? start : start + (first + i).toString(16).toUpperCase(), "1"];
    });
  });
}

/** An IPv6 address with this start stands for the IPv4 address in its rest. */
export const MAPPED = "00000000000000000000FFFF";

function hexOf(address: string): string {
  const number = ipv4Number(address);
  if (number !== null) return number.toString(16).toUpperCase().padStart(8, "0");
  const [head = "", tail = ""] = address.split("::").map((half) =>
    half
      .split(":")
      .filter((group) => group !== "")
      .map((group) => (group.includes(".") ? hexOf(group) : group.toUpperCase().padStart(4, "0")))
      .join(""),
  );
  return head.padEnd(32 - tail.length, "0") + tail;
}
