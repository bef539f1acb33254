import { dataMounts, volumeKey } from "../../state/tasks/volume.ts";
import type { Move } from "./stages.ts";

/** Says that one node of orch has the data of one replica. */
export interface Place {
  readonly volume: string;
  readonly slot: number;
  readonly job: string;
  readonly node: string;
}

/** Matches a template that gives another text in orch than in Swarm. */
const CHANGING = /\{\{[^}]*(?:\.ID|\.Task\.Name)/;

/**
 * Gives each replica the node on which it has its data in Swarm. Returns a sentence if that is
 * impossible. `known`: the places of other services, which may use the same volumes.
 */
export function placeData(move: Move, known: readonly Place[]): readonly Place[] | string {
  const { job, service, homes } = move;
  const volumes = dataMounts(job, service).map(({ name }) => name);
  const obstacle = dataObstacle(move, volumes.length > 0);
  if (obstacle !== null) return obstacle;
  const nodes = new Map(known.map(({ volume, slot, node }) => [volumeKey(volume, slot), node]));
  const left = homes.flatMap(({ node }) => node?.id ?? []);
  const keepsSlots = volumes.some((name) => name.includes(".Task.Slot"));
  const places: Place[] = [];
  for (let slot = 1; left.length > 0; slot++) {
    const node = (keepsSlots ? left.slice(0, 1) : left).find((id) =>
      volumes.every((volume) => (nodes.get(volumeKey(volume, slot)) ?? id) === id),
    );
    if (node === undefined)
      return "Another service uses the same volume or path on other machines, but orch runs such services together. Give each its own.";
    left.splice(left.indexOf(node), 1);
    places.push(...volumes.map((volume) => ({ volume, slot, job, node })));
  }
  return places;
}

function dataObstacle({ service, homes, memo, stopsFirst }: Move, hasData: boolean): string | null {
  const isTied = hasData || stopsFirst || service.ports.some(({ mode }) => mode === "host");
  const away = homes.find(({ isUsable }) => !isUsable);
  if (isTied && away !== undefined)
    return `Its data or ports are on ${away.hostname}. That machine needs a ready node of orch, and must be active in Swarm.`;
  if (hasData && homes.length !== service.replicas)
    return "The place of its data is unknown, because not all its tasks run in Swarm. Repair it there, or scale it down.";
  const changes = (name: string): boolean =>
    CHANGING.test(name) ||
    (name.includes(".Task.Slot") && memo.homes.some(({ slot }, i) => slot !== i + 1)) ||
    (name.includes(".Node.Hostname") &&
      homes.some(({ hostname, node }) => hostname !== node?.name));
  const renamed = service.volumes
    .map((each) =>
      each.kind === "named" ? (each.engineName ?? "") : each.kind === "bind" ? each.source : "",
    )
    .find(changes);
  return renamed === undefined
    ? null
    : `The template ${renamed} gives other names in orch, so its tasks would not find their data.`;
}
