import { z } from "zod";
import type { FedEvent } from "../../../features/streams/events.ts";
import type { DockerRequest } from "../endpoint.ts";
import { dockerError } from "../../../../compose/swarm/errors.ts";
import { byLabels, byValue, type Filter, filtersOf } from "../select.ts";
import type { SwarmEvent } from "../../../../state/outcome.ts";

/** An event as a line for the client. */
export interface Message {
  readonly timeMs: number;
  readonly line: string;
}

const byName: Filter<SwarmEvent> = ({ id, attributes: { name = "" } }, values) =>
  values.some((value) => id.startsWith(value) || name.startsWith(value));

/** As in Docker, the filter for one type of things also finds other things with that name. */
const FILTERS: ReadonlyMap<string, Filter<SwarmEvent>> = new Map([
  ["type", byValue<SwarmEvent>(({ type }) => type)],
  ["event", byValue<SwarmEvent>(({ action }) => action)],
  ["scope", byValue<SwarmEvent>(() => "swarm")],
  ["image", byValue<SwarmEvent>(({ id }) => id)],
  ["label", byLabels<SwarmEvent>(({ attributes }) => attributes)],
  ..."config container daemon network node plugin secret service volume"
    .split(" ")
    .map((type) => [type, byName] as const),
]);

/** Returns what a client gets for an event of the cluster. Docker ignores unknown filters here. */
export function translator(request: DockerRequest): (event: FedEvent) => readonly Message[] {
  const filters = [...filtersOf(request)];
  const matches = (event: SwarmEvent): boolean =>
    filters.every(([name, values]) => FILTERS.get(name)?.(event, values) ?? true);
  return ({ swarm = [], time }) =>
    swarm.filter(matches).map(({ type, action, id, attributes }) => {
      const timeMs = Date.parse(time);
      const times = { time: Math.floor(timeMs / 1000), timeNano: timeMs * 1e6 };
      const what = { Type: type, Action: action, Actor: { ID: id, Attributes: attributes } };
      return { timeMs, line: `${JSON.stringify({ ...what, scope: "swarm", ...times })}\n` };
    });
}

const engineEventSchema = z.object({ scope: z.string().optional(), timeNano: z.number() });

/** Returns nothing for the events of a Swarm that still runs in the engine. */
export function engineMessages(event: unknown): readonly Message[] {
  const { data } = engineEventSchema.safeParse(event);
  if (data === undefined || data.scope === "swarm") return [];
  return [{ timeMs: data.timeNano / 1e6, line: `${JSON.stringify(event)}\n` }];
}

export interface Period {
  /** Null if the client wants no past events. */
  readonly sinceMs: number | null;
  readonly untilMs: number;
}

/** Reads `since` and `until`. With only `until`, Docker sends all events that it has kept. */
export function periodOf({ query: { since = "", until = "" } }: DockerRequest): Period {
  const untilMs = until === "" ? Infinity : timeOf(until);
  const sinceMs = since === "" ? 0 : timeOf(since);
  if (sinceMs > untilMs)
    throw dockerError(400, `\`since\` time (${since}) cannot be after \`until\` time (${until})`);
  return { sinceMs: since === "" && until === "" ? null : sinceMs, untilMs };
}

function timeOf(text: string): number {
  const [, seconds, fraction = ""] = /^(-?\d{1,18})(?:\.(\d+))?$/.exec(text) ?? [];
  if (seconds === undefined)
    throw dockerError(400, `strconv.ParseInt: parsing "${text}": invalid syntax`);
  const nanos = Number(fraction.padEnd(9, "0").slice(0, 9));
  return Math.max(0, Number(seconds) * 1000 + nanos / 1e6);
}
