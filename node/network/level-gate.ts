import { z } from "zod";
import { tooEarlyFault } from "../../state/feature-level.ts";
import { newerPart } from "../../state/schemas/levels.ts";
import { upgradeSchema } from "../../state/schemas/nodes/upgrade.ts";
import type { Request, Response } from "../core/request.ts";
import { requestSchema } from "../../state/schemas/request.ts";

const clusterSchema = z.object({
  log: z.object({ featureLevel: z.int() }),
  upgrade: upgradeSchema.nullable(),
});

/**
 * Sends a request to the manager, unless it needs a higher feature level than the cluster has. The
 * manager cannot be left to refuse it, because one of the previous release would log fields that it
 * does not know. `knownLevel`: the cluster's level is at least this.
 */
export function sendWithinLevel(
  request: Request,
  knownLevel: number,
  send: (request: Request) => Promise<Response>,
): Promise<Response> {
  const isLocal = request.kind === "read" && request.stale;
  if (isLocal || newerPart(requestSchema, request, knownLevel) === null) return send(request);
  return askFirst(request, send);
}

async function askFirst(
  request: Request,
  send: (request: Request) => Promise<Response>,
): Promise<Response> {
  const cluster = await send({ kind: "read", query: { kind: "cluster" }, stale: false });
  if (cluster.kind === "refused") return cluster;
  const { log, upgrade } = clusterSchema.parse(cluster.body);
  const part = newerPart(requestSchema, request, log.featureLevel);
  if (part === null) return send(request);
  // The user wrote what is inside the request, and does not know its wrapping.
  const place = part.place.replace(/^(command|query)(\.command)?\.?/, "");
  return { kind: "refused", fault: tooEarlyFault({ ...part, place }, log.featureLevel, upgrade) };
}
