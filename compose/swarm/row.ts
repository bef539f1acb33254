import type { OrchError } from "../../lib/errors.ts";
import type { SwarmRole } from "../../state/services/constraint.ts";
import type { Options, ServiceSpec } from "../../state/spec.ts";
import { dockerError } from "./errors.ts";
import type { References } from "./references.ts";

/** Which service of orch a spec is about. */
export interface Identity extends Pick<ServiceSpec, "name" | "swarmName"> {
  readonly job: string;
}

export interface Context extends Identity {
  readonly references: References;
  readonly type: ServiceSpec["type"];
  /** The present service. Null if the service is new. */
  readonly old: ServiceSpec | null;
  /** See `Reading`. */
  readonly roles?: readonly SwarmRole[];
  readonly refuse: (error: OrchError) => void;
  readonly warn: (message: string) => void;
}

/** Some fields of a service. Undefined means absent. `serviceSchema` checks the values later. */
export interface Fields extends Partial<Record<keyof ServiceSpec, unknown>> {
  readonly options?: Partial<Record<keyof Options, unknown>>;
  readonly files?: readonly unknown[];
}

/** Translates one field of Docker's spec. Rows know networks and secrets only by their names. */
export interface Row<Value> {
  readonly read: (value: Value, context: Context) => Fields;
  /** The result may have nulls and zero values, because `dockerSpecSchema` removes them. */
  readonly show: (service: ServiceSpec, job: string) => unknown;
  /** Set if the answer must have orch's defaults, even where the client wrote nothing. */
  readonly hasNoSpelling?: true;
}

export type Rows<Section> = { readonly [Key in keyof Required<Section>]: Row<Section[Key]> };

export const MIB: number = 1024 * 1024;
/** Docker counts seconds and CPUs in billionths, and orch counts them in thousandths. */
export const NANO_PER_MILLI = 1_000_000;

/** Converts to a larger unit. Rounds away from 0, because 0 often means that nothing is set. */
export function inUnits(amount: number | undefined, unit: number): number | undefined {
  return amount && Math.sign(amount) * Math.ceil(Math.abs(amount) / unit);
}

export function toMilli(nano: number | undefined): number | undefined {
  return inUnits(nano, NANO_PER_MILLI);
}

export function toNano(milli: number | null | undefined): number {
  return (milli ?? 0) * NANO_PER_MILLI;
}

export function unlessEmpty<Value extends object>(value: Value | undefined): Value | undefined {
  return Object.keys(value ?? {}).length === 0 ? undefined : value;
}

/** Drops the empty texts that a stack has where its variables are not set. */
export function wordsOf(texts: readonly string[] | undefined): readonly string[] | undefined {
  return unlessEmpty(texts?.filter((text) => text !== ""));
}

/** Refuses a word that is not among the choices. `message` is Docker's text. */
export function checkChoice(
  { refuse }: Context,
  word: string | undefined,
  choices: readonly string[],
  message: string,
): void {
  if (word !== undefined && !choices.includes(word)) refuse(dockerError(400, message));
}
