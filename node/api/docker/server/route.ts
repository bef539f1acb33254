import { posix } from "node:path";
import { unescape } from "node:querystring";
import { DOCKER_ENDPOINTS } from "../../../core/access/docker.ts";
import type { DockerRequest, Endpoint } from "../endpoint.ts";
import { ENDPOINTS } from "../endpoints.ts";
import { dockerError } from "../../../../compose/swarm/errors.ts";
import { acceptedMinor, NEWEST_MINOR } from "../versions.ts";

/** The engine never gets these paths, because it may still belong to an old Swarm. */
const SWARM_PATH = /^(\/v[\d.]+)*\/(swarm|nodes|services|tasks|secrets|configs)\b/i;

/** Scripts search for the first sentence. */
const NOT_A_MANAGER =
  "This node is not a swarm manager. It is a worker, so it cannot show or change the cluster. Run the command on a full member, or promote this node with `orch node promote`.";

/** Far more than any name needs. It limits the time that patterns can take. */
const MAX_PATH_BYTES = 2_048;
const MAX_PARAMETERS = 100;

const ROUTES = ENDPOINTS.map((endpoint) => {
  const source = endpoint.path.replace("{id}", "([^/]+)").replace("{id...}", "(.+)");
  const onWorker = DOCKER_ENDPOINTS[`${endpoint.method} ${endpoint.path}`] ?? "refused";
  return { endpoint, onWorker, pattern: new RegExp(`^${source}$`) };
});

export type Destination =
  | { readonly kind: "endpoint"; readonly endpoint: Endpoint; readonly request: DockerRequest }
  | { readonly kind: "redirect"; readonly location: string }
  | { readonly kind: "ping" }
  | { readonly kind: "engine" };

/** Decides who answers a request. Reads the path as Docker does. Throws OrchError. */
export function route(method: string, target: string, isWorker = false): Destination {
  const [escaped = ""] = target.split("?", 1);
  if (escaped.length > MAX_PATH_BYTES) throw dockerError(414, "the path is too long");
  const search = target.slice(escaped.length);
  const whole = unescape(escaped);
  const clean = posix.normalize(whole);
  if (clean !== whole) {
    const location = clean.split("/").map(encodeURIComponent).join("/") + search;
    return { kind: "redirect", location };
  }
  const [, version, rest = ""] = /^(?:\/v([\d.]+))?(\/.*)$/s.exec(whole) ?? [];
  // Podman's own API has other version numbers.
  if (rest.startsWith("/libpod/")) return { kind: "engine" };
  const minor = version === undefined ? NEWEST_MINOR : acceptedMinor(version);
  // Docker allows a final slash only here.
  const path = rest === "/networks/" ? "/networks" : rest;
  if (path === "/_ping" && (method === "GET" || method === "HEAD")) return { kind: "ping" };
  for (const { endpoint, onWorker, pattern } of ROUTES) {
    const match = endpoint.method === method ? pattern.exec(path) : null;
    if (match === null) continue;
    if (isWorker && onWorker === "refused") throw dockerError(503, NOT_A_MANAGER);
    if (isWorker && onWorker === "engine") return { kind: "engine" };
    const parameters = new URLSearchParams(search);
    if (parameters.size > MAX_PARAMETERS) throw dockerError(414, "there are too many parameters");
    // If a parameter is repeated, its first value counts.
    const query = Object.fromEntries([...parameters].toReversed());
    return { kind: "endpoint", endpoint, request: { minor, id: match[1] ?? "", query } };
  }
  if (SWARM_PATH.test(path)) throw dockerError(404, "page not found");
  return { kind: "engine" };
}
