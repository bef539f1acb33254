import { statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { type DocumentData, documentData, readDocumentData } from "../../compose/document/data.ts";
import { invalidFault, type Problem } from "../../compose/document/problem.ts";
import {
  type Place,
  problemAtMount,
  type RelativeMount,
  relativeMounts,
  withPlaces,
} from "../../compose/document/relative-mounts.ts";
import { stayingFileWarnings } from "../../compose/document/staying-files.ts";
import { withTravellingFiles } from "../../compose/document/travelling-files.ts";
import { textAt, type Tree } from "../../compose/document/tree.ts";
import type { VolumeView } from "../../contract/data/volumes.ts";
import { OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { bootId } from "../../runtime/local/boot-id.ts";
import { isChosen } from "../../state/services/chosen.ts";
import type { Origin } from "../../state/jobs/job.ts";
import { jobNameFrom } from "../../state/names.ts";
import type { Seed } from "../../state/tasks/seeds.ts";
import type { Client } from "../client/client.ts";
import { note } from "../output/output.ts";
import { Progress } from "../output/progress.ts";
import { lookAtPath } from "./travelling-paths.ts";
import type { Away, Fate, Situation } from "./fates.ts";
import { EMPTY_FOLDER, type Listing, listEntries } from "./listing.ts";
import type { Start } from "./seeds.ts";

/* Sends the relative folders of a job, or gives them a home on a node. See decision 0086. */

interface Submission {
  readonly content: { readonly document: DocumentData } | { readonly compose: string };
  readonly mounted?: Tree;
  readonly file: string;
  readonly name: string | null;
  readonly defaultName: string;
  readonly origin: Origin | null;
  readonly warnings: readonly Problem[];
  readonly only?: readonly string[];
  readonly compose?: { readonly takeOver?: unknown };
  readonly stamp?: unknown;
}

export interface Placed<S> {
  readonly submission: S;
  /** Prints where the data is. Call it when the job was submitted or planned. */
  readonly tell: () => Promise<void>;
}

/** `sends` is false for a plan. Throws OrchError `invalid` before anything is sent. */
export async function prepareFolders<S extends Submission>(
  client: Client,
  submission: S,
  { quiet, sends }: Readonly<Record<"quiet" | "sends", boolean>>,
): Promise<Placed<S>> {
  const unchanged = { submission, tell: () => Promise.resolve() };
  const read = "document" in submission.content && readDocumentData(submission.content.document);
  if (read === false || read.kind === "invalid") return unchanged;
  const written = submission.mounted ?? read.document;
  const named = relativeMounts(written);
  const situation = named.length === 0 ? null : await survey(client, submission, written);
  if (situation === null) return unchanged;
  const { fatesOf, liveMounts } = await import("./fates.ts");
  const live = liveMounts(named, situation).map(({ tree }) => tree);
  const document =
    live.length === 0 ? read.document : withTravellingFiles(written, lookAtPath, live);
  const mounts = relativeMounts(document);
  // A path that several services mount is judged as in a deploy of all of them.
  const all = [...fatesOf(mounts, situation)];
  const isDeployed = ({ service }: RelativeMount): boolean => isChosen(submission.only, service);
  const fates = all.filter(([mount]) => isDeployed(mount));
  const problems = fates.flatMap(([mount, fate]) =>
    fate.kind === "refused" ? problemAtMount(mount, fate.message, fate.hint) : [],
  );
  if (problems.length > 0) throw new OrchError(invalidFault(submission.file, problems));
  const away = awayOf(fates);
  const { startsOf } = await import("./seeds.ts");
  const starts = await startsOf(awayOf(all), situation, submission.file, isDeployed);
  const progress = new Progress({ json: false, quiet });
  const places = await placesOf(sends ? client : null, fates, starts, progress).finally(() =>
    progress.close(),
  );
  const here = fates.flatMap(([mount, { kind }]) => (kind === "here" ? mount : []));
  const warnings = [
    ...submission.warnings,
    ...stayingFileWarnings(document, here, lookAtPath),
    ...fates.flatMap(stayWarning),
    ...emptyWarnings(fates),
  ];
  // The node reads all services, and would refuse a mount that must travel but has not.
  const unsent = all.filter(([mount, { kind }]) => !isDeployed(mount) && kind !== "here");
  const dropped = new Map(unsent.map(([mount]) => [mount, null]));
  const content = {
    document: documentData(withPlaces(document, new Map([...places, ...dropped]))),
  };
  const tell = async (): Promise<void> => {
    // A take-over says itself where the folders are.
    if (quiet || away.length === 0 || submission.compose?.takeOver) return;
    const { awayNotes, readRecords } = await import("./notes.ts");
    const records = await readRecords(client, situation.job, sends ? away : []);
    for (const each of new Map(away.map((one) => [one[1].source, one])).values())
      for (const line of awayNotes(situation.job, each, records, starts)) note(line);
  };
  return { submission: { ...submission, content, warnings }, tell };
}

function awayOf(fates: readonly (readonly [RelativeMount, Fate])[]): readonly Away[] {
  return fates.flatMap(([mount, fate]): Away[] => (fate.kind === "away" ? [[mount, fate]] : []));
}

/** Returns null if the job has no name, which the node then refuses. */
async function survey(
  client: Client,
  { name, defaultName, origin, file, compose, stamp }: Submission,
  document: Tree,
): Promise<Situation | null> {
  const job = name ?? jobNameFrom(textAt(document, "name") ?? defaultName);
  if (job === "") return null;
  const [machine, present, records] = await Promise.all([
    client.get("/v1/machine"),
    client.find("/v1/jobs/{name}/spec", { name: job }),
    client.get("/v1/volumes"),
  ]);
  const { keyOf } = await import("./send.ts");
  const { lostPaths } = await import("./seeds.ts");
  const recorded = records.map((record) => record.name);
  const services = present?.spec.services ?? (await takenOver(client, job, recorded));
  const checkout =
    origin?.kind === "file" ? `${origin.machine} ${dirname(origin.path)}` : process.cwd();
  const sender = machine.featureLevel >= 5 ? checkout : null;
  const isNode = stamp === undefined && machine.bootId === bootId();
  const listings = new Map<string, Listing>();
  return {
    job,
    folder: origin === null ? process.cwd() : dirname(resolve(file)),
    isNode,
    elsewhere: isNode ? await onOtherMachines(client, job, records) : [],
    isTakeOver: Boolean(compose?.takeOver),
    sender,
    services,
    recorded,
    mirrored: records.flatMap((record) => (record.mirrorSet === undefined ? [] : record.name)),
    lost: await lostPaths(client, { job, services, sender }, records),
    list: (path) => {
      const listing = listings.get(path) ?? listEntries(path);
      listings.set(path, listing);
      return listing;
    },
    isFile: (path) => statSync(path, { throwIfNoEntry: false })?.isFile() === true,
    emptyKey: await keyOf("", EMPTY_FOLDER),
  };
}

async function onOtherMachines(
  client: Client,
  job: string,
  records: readonly VolumeView[],
): Promise<readonly string[]> {
  const paths = records.filter(({ name }) => name.startsWith(`${job}:`));
  if (paths.length === 0) return [];
  const { engineKey } = await import("../../state/tasks/volume.ts");
  const [{ id }, nodes] = await Promise.all([client.get("/healthz"), client.get("/v1/nodes")]);
  const machines = new Map(nodes.map((node) => [node.id, engineKey(node)]));
  return paths.flatMap(({ name, node }) => (machines.get(node) === machines.get(id) ? [] : name));
}

/** After `orch down`, a job gets the folders again that it has taken over from Compose. */
async function takenOver(
  client: Client,
  job: string,
  recorded: readonly string[],
): Promise<Situation["services"]> {
  const { isInHome, pathName } = await import("../../state/tasks/volume.ts");
  if (!recorded.some((name) => name.startsWith(`${job}:`) && !isInHome(job, name))) return [];
  const answer = await client.find("/v1/jobs/{name}/take-over", { name: job });
  const folders = (answer?.takeOver?.folders ?? []).filter(({ source }) =>
    recorded.includes(pathName(job, source)),
  );
  return folders.map(({ service: name, ...folder }) => ({
    name,
    files: [],
    volumes: [{ kind: "bind", ...folder, readOnly: true, shared: false }],
  }));
}

async function placesOf(
  client: Client | null,
  fates: readonly (readonly [RelativeMount, Fate])[],
  starts: readonly Start[],
  progress: Progress,
): Promise<ReadonlyMap<RelativeMount, Place>> {
  const { isSeeded } = await import("../../state/tasks/seeds.ts");
  const seeds: Seed[] = [];
  for (const start of starts) seeds.push(...(await seedOf(client, start, progress)));
  const places = new Map<RelativeMount, Place>();
  const keys = new Map<string, string>();
  for (const [mount, fate] of fates) {
    if (fate.kind === "away")
      places.set(mount, {
        source: fate.source,
        seed: seeds.find((each) => isSeeded(fate.source, each)) ?? null,
      });
    if (fate.kind !== "copy" && fate.kind !== "empty") continue;
    const entries = fate.kind === "copy" ? fate.entries : EMPTY_FOLDER;
    const { sendFolder } = await import("./send.ts");
    const content = keys.get(mount.path) ?? (await sendFolder(client, mount, entries, progress));
    keys.set(mount.path, content);
    places.set(mount, { content });
  }
  return places;
}

/** Sends the files for a path, unless the job keeps the seed that it has. */
async function seedOf(
  client: Client | null,
  { mount, path, state, entries, fingerprint, sender, spared, earlier }: Start,
  progress: Progress,
): Promise<readonly Seed[]> {
  if (state !== "new" && state !== "edited") return earlier === null ? [] : [earlier];
  if (entries.length === 0) return [];
  const { sendFolder } = await import("./send.ts");
  const { MAX_SPARED_CHARS } = await import("../../state/schemas/services/mount.ts");
  const use = state === "new" ? "new data begins with it" : "its node takes your edits from it";
  const content = await sendFolder(client, mount, entries, progress, use);
  const seed = { source: mount.written, path, content, fingerprint };
  if (sender === null) return [seed];
  // The shallow paths come first, and only whole lines stay.
  const lines = `${spared.join("\n")}\n`.slice(0, MAX_SPARED_CHARS);
  const fitting = lines.slice(0, lines.lastIndexOf("\n"));
  return [{ ...seed, sender, ...(state === "edited" && fitting !== "" && { spared: fitting }) }];
}

function emptyWarnings(fates: readonly (readonly [RelativeMount, Fate])[]): readonly Problem[] {
  const mounts = fates.flatMap(([mount, { kind }]) => (kind === "empty" ? mount : []));
  const names = [...new Set(mounts.map(({ written }) => written))];
  const message = `${someInWords(names)} ${names.length === 1 ? "does" : "do"} not exist, so tasks get an empty folder instead`;
  const hint = "Check the path, or create the folder.";
  return mounts.map((mount) => problemAtMount(mount, message, hint));
}

function stayWarning([mount, fate]: readonly [RelativeMount, Fate]): readonly Problem[] {
  if (fate.kind !== "here" || fate.reason === null) return [];
  const message = `${mount.written} and its service stay on this machine, because ${fate.reason}`;
  return [problemAtMount(mount, message, "")];
}
