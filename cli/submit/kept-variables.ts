import type { Files } from "../../compose/document/files.ts";
import type { MainFile } from "../../compose/document/load.ts";
import type { Variables } from "../../compose/document/variables.ts";
import { DOTENV, placeholderOf, valuesOf } from "../../compose/document/kept-variables.ts";
import type { Source, VariablesView } from "../../contract/jobs/variables.ts";
import { faultOf } from "../../lib/errors.ts";
import { HIDDEN_VALUE, listInWords } from "../../lib/words.ts";
import { MAX_SECRET_BYTES } from "../../state/config-content.ts";
import type { Client } from "../client/client.ts";

/* Joins the caller's variables with those that the cluster keeps. See decision 0152. */

/** The stored source has the cluster's variables too. */
const MAX_SOURCE_BYTES = MAX_SECRET_BYTES / 2;

/** A shorter value is no password, and to hide it would garble a log. */
const MIN_HIDDEN_LENGTH = 8;

export type KeptLookup = (job: string) => Promise<VariablesView | null>;

/** The lookup returns null if the cluster is too old to keep variables. */
export function keptBy(client: Pick<Client, "find">): KeptLookup {
  return (name) =>
    client.find("/v1/jobs/{name}/variables", { name, values: true }).catch((error: unknown) => {
      if (faultOf(error).code !== "too-old") throw error;
      return null;
    });
}

/** Returns a function that hides the values of these variables in a line. */
export function hiding(kept: VariablesView | null): (line: string) => string {
  const values = (kept?.variables ?? [])
    .flatMap(({ value }) => value.split("\n"))
    .filter(({ length }) => length >= MIN_HIDDEN_LENGTH)
    .toSorted((a, b) => b.length - a.length);
  return (line) => values.reduce((rest, value) => rest.replaceAll(value, HIDDEN_VALUE), line);
}

/** The variables of the caller, by where they are set. */
export interface OwnVariables {
  readonly all: Variables;
  readonly ofShell: Variables;
  /** How messages call the env files that have the others. */
  readonly fileNames: string;
}

/** Where a variable that the files name has its value from. */
export interface VariableOrigin {
  readonly name: string;
  readonly from: string;
  /** Set if the caller has another value, which does not count. */
  readonly overrides?: string;
}

/** Returns the caller's variables that count. An imported `.env` replaces that of the caller. */
export function countedOf(
  own: OwnVariables,
  kept: VariablesView,
  prefersLocal: boolean,
): Variables {
  if (prefersLocal) return own.all;
  const isReplaced = own.fileNames === DOTENV && kept.imported.some(({ file }) => file === DOTENV);
  const values = valuesOf(kept, DOTENV);
  const counts = (name: string): boolean =>
    !Object.hasOwn(values, name) &&
    (!isReplaced || name.startsWith("COMPOSE_") || Object.hasOwn(own.ofShell, name));
  return Object.fromEntries(Object.entries(own.all).filter(([name]) => counts(name)));
}

/** Remembers the texts that one reading of the Compose files has used. */
export class Recording {
  readonly #texts = new Map<string, string>();
  readonly #standIns = new Set<string>();
  readonly #main: readonly MainFile[];
  readonly files: Files;

  constructor(main: readonly MainFile[], files: Files) {
    this.#main = main;
    this.files = {
      ...files,
      onText: (path, text) => void this.#texts.set(path, text),
      standIn: (path) => {
        const found = files.standIn?.(path) ?? null;
        if (found !== null) this.#standIns.add(files.nameOf(path));
        return found;
      },
    };
  }

  /** The words that may name a variable: after a `$`, or on a line with no value. */
  #words(): ReadonlySet<string> {
    const texts = [...this.#main.map(({ text }) => text), ...this.#texts.values()];
    const named =
      /\$\{?([\w]+)|(?<![\w$=./-])([A-Za-z_]\w*)(?=["']?(?::\s*(?:null|~)?)?["']?\s*(?:$|[,\]}#]))/gm;
    return new Set(
      texts.flatMap((text) => [...text.matchAll(named)].map(([, a, b]) => a ?? b ?? "")),
    );
  }

  origins(own: OwnVariables, counted: Variables, kept: VariablesView): readonly VariableOrigin[] {
    const [words, values] = [this.#words(), valuesOf(kept, DOTENV)];
    const placeOf = (name: string): string =>
      Object.hasOwn(own.ofShell, name) ? "your shell" : own.fileNames;
    const names = Object.keys({ ...values, ...counted }).filter((name) => words.has(name));
    return [
      ...names.toSorted().map((name): VariableOrigin => {
        if (Object.hasOwn(counted, name)) return { name, from: placeOf(name) };
        const differs = Object.hasOwn(own.all, name) && own.all[name] !== values[name];
        return { name, from: "the cluster", ...(differs && { overrides: placeOf(name) }) };
      }),
      ...this.#standIns.values().map((file) => ({ name: `the file ${file}`, from: "the cluster" })),
    ];
  }

  /** Null if no variable could change the job, or if its files are too large to store. */
  source(folder: string, counted: Variables): Source | null {
    const words = this.#words();
    const variables = Object.entries(counted).filter(
      ([name]) => words.has(name) || name === "COMPOSE_PROFILES",
    );
    const texts = Object.fromEntries(this.#texts);
    const source = { main: this.#main, folder, home: this.files.home, texts };
    const whole = { ...source, variables: Object.fromEntries(variables) };
    const text = JSON.stringify(whole);
    return /\$|env_file|environment/.test(text) && Buffer.byteLength(text) <= MAX_SOURCE_BYTES
      ? whole
      : null;
  }
}

/** The arguments and secrets of a build stay on the caller's machine. A hash takes their place. */
export function withoutBuildValues(source: Source, builds: string, document: string): Source {
  const isOfBuild = (value: string): boolean => {
    const written = JSON.stringify(value).slice(1, -1);
    return builds.includes(written) && !document.includes(written);
  };
  const variables = Object.entries(source.variables).map(([name, value]) => [
    name,
    isOfBuild(value) ? placeholderOf(value) : value,
  ]);
  return { ...source, variables: Object.fromEntries(variables) };
}

/** A value in the shell is typed on purpose, so its user must hear that it does not count. */
export function overrideNotes(origins: readonly VariableOrigin[]): readonly string[] {
  const names = origins.filter(({ overrides }) => overrides !== undefined);
  return [...Map.groupBy(names, ({ overrides }) => overrides)].map(
    ([place, all]) =>
      `The cluster's ${listInWords(all.map(({ name }) => name))} ${all.length === 1 ? "wins" : "win"} over ${place}. --local-env prefers yours.`,
  );
}
