import { posix } from "node:path";
import { overlap, parseBlock } from "../../lib/net/ip-range.ts";
import { listInWords } from "../../lib/words.ts";
import type { References } from "../../compose/swarm/references.ts";
import type { Machine } from "./machines.ts";
import type { Orch, Service, Swarm } from "./shapes.ts";
import { type Move, stageOf } from "./stages.ts";

/* Each function yields the reasons why a service cannot move. */

/** For a service that is not parked yet. `twin`: the service with its name in orch. */
export function* runObstacles(
  scene: Scene,
  move: Move,
  { UpdateStatus }: Service,
  twin: Service | undefined,
): Generator<string> {
  const stage = twin === undefined ? "idle" : stageOf(twin.Spec);
  if (stage === "moved") yield "orch already has a service with this name. Remove one of the two.";
  else if (move.stopsFirst && stage !== "idle")
    yield "It was started again in Swarm, although it runs in orch. Remove one of the two at once, because both may write to its data.";
  if (/updating|started|paused/.test(UpdateStatus?.State ?? ""))
    yield `Its update in Swarm is not complete (${UpdateStatus?.State}), so its tasks may differ from its spec. Finish the update, or roll it back.`;
  if (move.stopsFirst) yield* writerObstacles(scene, move);
  if (!scene.discardsAnonymous && move.homes.length > 0) yield* anonymousObstacles(scene, move);
}

function* writerObstacles({ swarm, orch, machines }: Scene, move: Move): Generator<string> {
  const isSeenOn = ({ node }: Machine): boolean =>
    orch.containers.get(node?.id ?? "")?.some((each) => each.serviceId === move.swarmId) === true;
  const running = swarm.tasks.filter(
    ({ ServiceID, Status }) => ServiceID === move.swarmId && Status.State === "running",
  );
  for (const machine of machines) {
    const { hostname, swarmId, isUsable, node } = machine;
    if (move.homes.includes(machine)) {
      if (isUsable && !isSeenOn(machine))
        yield `The node ${node?.name} does not see its container on ${hostname}. That node must use the same engine as Swarm.`;
    } else if (isSeenOn(machine) || running.some(({ NodeID }) => NodeID === swarmId))
      yield `Another of its tasks may run on ${hostname}, with its own data. Wait until Swarm has started or stopped it. If the machine is gone for good, run \`docker node rm\`.`;
  }
}

function* anonymousObstacles(
  { orch }: Scene,
  { swarmId, service, homes }: Move,
): Generator<string> {
  const seen = [...orch.containers.values()].flat().filter((each) => each.serviceId === swarmId);
  const paths = new Set(seen.flatMap(({ volumes }) => volumes.map(normal)));
  for (const { kind, target } of service.volumes)
    if (kind === "anonymous") paths.add(normal(target));
    else paths.delete(normal(target));
  if (paths.size > 0)
    yield `Swarm deletes the anonymous volume at ${listInWords([...paths])} with its task. Copy the data to a named volume, or add --discard-anonymous-volumes.`;
  else if (seen.length === 0 && orch.nodes.length > 0)
    yield `It may have anonymous volumes, which Swarm deletes with its task. Start a node of orch with the engine of ${homes[0]?.hostname} to find out, or add --discard-anonymous-volumes.`;
}

function normal(path: string): string {
  return posix.resolve("/", path);
}

export function* objectObstacles(
  { swarm, orch }: Scene,
  { spec, service }: Move,
): Generator<string> {
  for (const { Target } of spec.TaskTemplate.Networks ?? []) {
    const driver = swarm.networks.find(({ Name }) => Name === Target)?.Driver;
    if (driver !== "overlay" && !["host", "bridge"].includes(Target))
      yield `Its network ${Target} has the driver ${driver}. Declare it in the Compose file, and use \`orch run\`.`;
  }
  for (const { kind, name } of service.files) {
    const [there, here] = [swarm, orch].map(
      (side) => side[`${kind}s`].find((each) => each.Spec.Name === name)?.Spec,
    );
    if (there?.Templating?.Name)
      yield `Its ${kind} ${name} is a template, which orch does not fill in.`;
    if (here !== undefined && here.Data !== there?.Data)
      yield `orch already has a ${kind} ${name} with other content.`;
  }
}

/** An engine refuses orch's bridge while a network of Swarm has the same addresses. */
export function* rangeObstacles({ swarm, orch }: Scene): Generator<string> {
  const own = orch.nodes.flatMap(({ overlay }) => (overlay?.status === "on" ? overlay.subnet : []));
  for (const { Name, IPAM } of swarm.networks.filter(({ Scope }) => Scope === "swarm"))
    for (const { Subnet = "" } of IPAM?.Config ?? [])
      if (parseBlock(Subnet) !== null && own.some((each) => overlap(each, Subnet)))
        yield `Swarm's network ${Name} (${Subnet}) overlaps orch's range. Found the cluster of orch with another --overlay-range.`;
}

export interface Scene {
  readonly swarm: Swarm;
  readonly orch: Orch;
  readonly machines: readonly Machine[];
  readonly references: References;
  readonly discardsAnonymous: boolean;
}
