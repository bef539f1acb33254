import { STACK_LABEL } from "../../../state/swarm/names.ts";
import type { DockerRequest } from "./endpoint.ts";
import { filtersOf } from "./select.ts";

/*
 * The terms with which an index finds what a client may mean. A search returns every match, and
 * perhaps a few other things. So the caller still applies `pick` or the filters to its result.
 */

/** Terms for `where`. Null stands for all things. */
export type Search = readonly string[] | null;

/** Ids are random, so four digits tell them apart well enough. */
const ID_DIGITS = 4;

export function idTerms(id: string): readonly string[] {
  return beginnings(id.slice(0, ID_DIGITS)).map((each) => `id ${each}`);
}

export function nameTerms(name: string): readonly string[] {
  return [nameTerm(name), ...beginningTerms(name)];
}

/** The term for a whole name, in any case. */
export function nameTerm(name: string): string {
  return `name ${name.toLowerCase()}`;
}

export function stackTerm(stack: string): string {
  return `stack ${stack}`;
}

/** Searches for a name, an id or the beginning of an id. */
export function referenceSearch(reference: string): readonly string[] {
  return [nameTerm(reference), ...idTerms(reference).slice(-1)];
}

/** Searches by one of the request's filters: the stack, or else the beginning of an id or name. */
export function filterSearch(request: DockerRequest): Search {
  return (
    stackSearch(request) ??
    idSearch(request) ??
    prefixSearch(request, "name", beginningTerms) ??
    filtersOf(request).get("names")?.map(nameTerm) ??
    null
  );
}

export function idSearch(request: DockerRequest): Search {
  return prefixSearch(request, "id", idTerms);
}

function prefixSearch(
  request: DockerRequest,
  filter: string,
  termsOf: (text: string) => readonly string[],
): Search {
  const values = filtersOf(request).get(filter) ?? [""];
  return values.includes("") ? null : values.flatMap((value) => termsOf(value).slice(-1));
}

export function stackSearch(request: DockerRequest): Search {
  const start = `${STACK_LABEL}=`;
  const labels = filtersOf(request).get("label") ?? [];
  const label = labels.find((each) => each.startsWith(start) && each !== start);
  return label === undefined ? null : [stackTerm(label.slice(start.length))];
}

function beginningTerms(name: string): readonly string[] {
  return beginnings(name.toLowerCase()).map((each) => `from ${each}`);
}

/** The first 1, 2, 4, 8 and so on characters. All beginnings would take too much memory. */
function beginnings(text: string): readonly string[] {
  const found: string[] = [];
  for (let length = 1; length <= text.length; length *= 2) found.push(text.slice(0, length));
  return found;
}
