import { messageOf } from "../../../lib/errors.ts";
import { type EnginePresence, followEngine } from "../../../runtime/docker/presence.ts";
import {
  describePresence,
  dockerDriver,
  type EngineChoice,
  type Engines,
  workingDrivers,
} from "../../../runtime/engines.ts";
import type { Owner } from "../../../runtime/owner.ts";
import type { WatchdogClient } from "../../../runtime/lease-watchdog/client.ts";
import type { NodeFacts } from "../../../state/nodes/node-record.ts";
import type { Inbox } from "../../local-node.ts";
import type { Overlay } from "../overlay/overlay.ts";
import type { ContainerLists } from "./container-lists.ts";
import { reportVolumes, volumeFacts } from "./volumes.ts";

interface Parts {
  readonly found: EngineChoice;
  readonly engines: Pick<Engines, "has" | "add" | "problemOf">;
  readonly watchdog: Pick<WatchdogClient, "useDocker">;
  readonly loop: Inbox & Pick<ContainerLists, "untilListed">;
  readonly overlay: Pick<Overlay, "useEngine">;
  readonly owner: Owner;
  readonly log: (line: string) => void;
}

/**
 * The driver facts that a node reports at startup. If an unresponsive engine may have containers of
 * this node, the node can't start anything yet, so it offers no driver.
 */
export async function engineFacts(
  { names, docker, address }: EngineChoice,
  mayWork: boolean,
): Promise<Pick<NodeFacts, "drivers" | "engineId" | "engineVersion" | "volumes">> {
  const isBlocked = docker?.kind === "away" && address !== null;
  const engineId = docker?.kind === "there" ? docker.id : null;
  return {
    drivers: mayWork && !isBlocked ? names : [],
    engineId,
    ...versionFact(docker),
    ...(await volumeFacts(docker)),
  };
}

/**
 * Keeps the core and the drivers up to date about the machine's Docker engine, which may appear,
 * stop or hang at any time. Returns a function that ends this.
 */
export function followDocker(parts: Parts): () => void {
  const { found, log } = parts;
  if (found.docker === null) return () => {};
  const stop = new AbortController();
  let latest = found.docker;
  let endReports = reportVolumes(latest, parts.loop, log);
  const tell = (presence: EnginePresence): void => {
    latest = presence;
    endReports();
    if (!stop.signal.aborted) endReports = reportVolumes(presence, parts.loop, log);
    log(describePresence(presence));
    const updates = [
      parts.overlay.useEngine(presence),
      updateEngine(parts, presence, () => latest === presence),
    ];
    Promise.all(updates).catch((error: unknown) =>
      log(`The Docker engine cannot be used: ${messageOf(error)}`),
    );
  };
  void followEngine(
    process.env,
    found.docker,
    tell,
    () => parts.engines.problemOf("docker"),
    stop.signal,
  );
  return () => {
    stop.abort();
    endReports();
  };
}

/**
 * Tells the core and the drivers about a change of the Docker engine. `isLatest`: whether there was
 * no further change since.
 */
export async function updateEngine(
  { engines, watchdog, loop, owner }: Omit<Parts, "found" | "log" | "overlay">,
  docker: EnginePresence,
  isLatest: () => boolean,
): Promise<void> {
  const drivers = workingDrivers(docker, engines.has("process"));
  if (docker.kind === "away") {
    loop.deliver({ kind: "new-facts", facts: { drivers } });
    return;
  }
  if (!engines.has("docker")) engines.add((await dockerDriver(docker.address))(owner));
  watchdog.useDocker({ address: docker.address, ...owner });
  // First check which containers still run. Otherwise the cluster would assume that they all do.
  await loop.untilListed();
  // The engine may have hung while listing the containers. If so, it already counts as unavailable
  // again.
  if (!isLatest()) return;
  loop.deliver({
    kind: "new-facts",
    facts: { drivers, engineId: docker.id, ...versionFact(docker) },
  });
}

function versionFact(docker: EnginePresence | null): Pick<NodeFacts, "engineVersion"> {
  const engineVersion = docker?.kind === "there" ? docker.version : undefined;
  return engineVersion === undefined ? {} : { engineVersion };
}
