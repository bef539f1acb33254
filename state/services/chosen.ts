import { serviceOfStep } from "./pre-start.ts";

/** The services that a submission deploys. Undefined stands for all. */
export type Only = readonly string[] | undefined;

/** A service and its steps of `pre_start` are chosen together. */
export function isChosen(only: Only, service: string): boolean {
  return only?.some((name) => serviceOfStep(name) === serviceOfStep(service)) ?? true;
}
