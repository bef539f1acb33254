import { bindsLater, type Move, type Stage } from "./stages.ts";

/** A stage brings the services to that stage in orch. Each step may be repeated. */
export interface Step {
  readonly kind:
    | Stage
    | "adopt"
    | "started"
    | "healthy"
    | "discover"
    | "switched"
    | "park"
    | "retire"
    | "released";
  readonly moves: readonly Move[];
}

/**
 * Orders the move of one group. If a step of `trial` fails, the group goes back to Swarm. During
 * `finish`, orch already serves all clients.
 */
export function stepsOf(
  group: readonly Move[],
): Readonly<Record<"trial" | "finish", readonly Step[]>> {
  const stopping = group.filter(({ stopsFirst }) => stopsFirst);
  const fronts = group.filter(({ stopsFirst, ports }) => !stopsFirst && ports.length > 0);
  const backs = group.filter(({ stopsFirst, ports }) => !stopsFirst && ports.length === 0);
  const published = group.filter(({ ports, needed }) => ports.length > 0 && needed > 0);
  const readers = group.filter(({ service }) => service.dockerApi !== undefined);
  return {
    trial: steps(
      ["idle", stopping],
      ["adopt", group],
      // A proxy such as nginx ends at once if it cannot find its backends.
      ["hidden", backs],
      ["started", backs],
      ["hidden", fronts],
      // Health may depend on a database that has not moved yet.
      ["started", fronts],
      ["park", stopping],
      ["serving", stopping],
      ["healthy", group],
      ["discover", fronts.length > 0 ? readers : []],
      ["serving", fronts],
      ["switched", published],
    ),
    finish: steps(
      // The last requests in Swarm still need their backends.
      ["retire", fronts],
      ["retire", [...backs, ...stopping]],
      ["bound", group.filter(bindsLater)],
      ["healthy", group.filter(bindsLater)],
      ["released", published],
      ["moved", group],
    ),
  };
}

function steps(...rows: readonly (readonly [Step["kind"], readonly Move[]])[]): readonly Step[] {
  return rows.flatMap(([kind, moves]) => (moves.length === 0 ? [] : { kind, moves }));
}
