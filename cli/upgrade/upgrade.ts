import { MAX_START_MS } from "../../contract/upgrade.ts";
import { mapParallel } from "../../io/parallel.ts";
import { type Fault, fault, faultOf, OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { nextSteps } from "../../state/feature-level.ts";
import { sendFile } from "../artifacts/send.ts";
import type { Client } from "../client/client.ts";
import type { CommandContext } from "../context.ts";
import { formatAge, parseFlagDurationMs } from "../duration.ts";
import { usageError } from "../errors.ts";
import { note, print, printJson } from "../output/output.ts";
import { Progress } from "../output/progress.ts";
import { ownCopy } from "../packages/own-copy.ts";
import { type PackageFile, readPackage } from "../packages/package-file.ts";
import { withTemporaryFolder } from "../temporary-folder.ts";
import { fullStopSteps } from "./by-hand.ts";
import { downgradeWarning, possibleDowngrade } from "./downgrade.ts";
import { NodeSteps } from "./node-steps.ts";
import {
  lostNodes,
  type Member,
  mixedFiles,
  neededTargets,
  nextStep,
  type Plan,
  planUpgrade,
  type Step,
  type Surveyed,
  UNCHANGED,
  unfitCluster,
} from "./plan.ts";

/** This many nodes fetch a package at once, so that its holders keep time for their other work. */
const PARALLEL_NODES = 8;

interface Run {
  readonly client: Client;
  readonly progress: Progress;
  readonly nodeSteps: NodeSteps;
  readonly version: string;
  /** The nodes that are known to be healthy with `version`. */
  readonly upgraded: Member[];
}

export interface UpgradeFlags {
  readonly startTimeout: string;
  readonly allowDowngrade?: boolean;
}

/** Where the packages of one version come from. */
interface Source {
  readonly version: string;
  /** The files that the user has named. */
  readonly named: readonly PackageFile[];
  filesFor(surveyed: readonly Surveyed[], progress: Progress): Promise<readonly PackageFile[]>;
}

/** `orch cluster upgrade [FILE…]` */
export async function clusterUpgrade(
  context: CommandContext,
  paths: readonly string[],
  { startTimeout, allowDowngrade = false }: UpgradeFlags,
): Promise<void> {
  const startMs = Math.ceil(parseFlagDurationMs(startTimeout) ?? 0);
  if (startMs < 1 || startMs > MAX_START_MS)
    throw usageError(`Invalid --start-timeout "${startTimeout}"`, "Give a duration of up to 1h.");
  if (paths.length > 0) return upgradeFrom(context, await namedFiles(paths), startMs);
  return withTemporaryFolder(async (work) =>
    upgradeFrom(context, await ownCopies(work, allowDowngrade), startMs),
  );
}

async function namedFiles(paths: readonly string[]): Promise<Source> {
  const named: PackageFile[] = [];
  for (const path of paths) named.push(await readPackage(path));
  refuse(mixedFiles(named));
  return { version: named[0]?.version ?? "", named, filesFor: () => Promise.resolve(named) };
}

async function ownCopies(work: string, allowDowngrade: boolean): Promise<Source> {
  const own = await ownCopy(work);
  const filesFor: Source["filesFor"] = async (surveyed, progress) => {
    if (!allowDowngrade) refuse(possibleDowngrade(surveyed, own));
    const files: PackageFile[] = [];
    for (const target of neededTargets(surveyed, own.version)) {
      const key = `orch-${target.kind}-${target.architecture}`;
      progress.set({ key, text: `packing ${own.version}` });
      files.push(await own.pack(target).finally(() => progress.finish(key)));
    }
    return files;
  };
  return { version: own.version, named: [], filesFor };
}

async function upgradeFrom(
  context: CommandContext,
  source: Source,
  startMs: number,
): Promise<void> {
  const { client, json, quiet } = context;
  const { version } = source;
  const progress = new Progress(context);
  const nodeSteps = new NodeSteps(client, progress, { version, startMs });
  const run: Run = { client, progress, nodeSteps, version, upgraded: [] };
  let plan: Plan;
  let warning: string | null;
  try {
    ({ plan, warning } = await makePlan(run, source));
    if (warning !== null && quiet && !json) note(warning);
    await carryOut(run, plan);
  } finally {
    progress.close();
  }
  const nodes = await members(client);
  refuse(leftOver(run, plan, nodes));
  const { upgrade = null } = await client.get("/v1/cluster");
  const changed = [...plan.underWay, ...plan.steps.map(({ node }) => node)].map(({ name }) => name);
  if (json) return printJson({ version, upgraded: changed, upgrade, warning });
  if (quiet) return print(version);
  note(`Every node runs orch ${version}${changed.length === 0 ? " already" : ""}.`);
  if (upgrade !== null)
    note(
      `The features of level ${upgrade.level} are off, so you can still go back. ${nextSteps(upgrade)}`,
    );
}

function refuse(reason: Fault | null): void {
  if (reason !== null) throw new OrchError(reason);
}

async function members(client: Client): Promise<readonly Member[]> {
  const nodes = await client.get("/v1/nodes");
  return nodes.filter(({ status }) => status !== "left");
}

async function makePlan(run: Run, source: Source): Promise<{ plan: Plan; warning: string | null }> {
  const cluster = await run.client.get("/v1/cluster");
  refuse(fullStopSteps(cluster, source.named));
  const nodes = await members(run.client);
  refuse(unfitCluster(cluster, nodes));
  const surveyed: Surveyed[] = [];
  await forAll(
    nodes.map((node) => ({ node })),
    async ({ node }) => void surveyed.push({ node, view: await run.nodeSteps.survey(node) }),
  );
  surveyed.sort((a, b) => a.node.name.localeCompare(b.node.name));
  const files = await source.filesFor(surveyed, run.progress);
  const plan = planUpgrade(surveyed, files, run.version);
  if ("code" in plan) throw new OrchError(plan);
  const warning = source.named[0] && downgradeWarning(surveyed, source.named[0]);
  if (warning) run.progress.note(warning);
  return { plan, warning: warning ?? null };
}

async function carryOut(run: Run, plan: Plan): Promise<void> {
  const { client, progress, nodeSteps, version } = run;
  run.upgraded.push(...plan.done);
  for (const { name } of plan.done) progress.finish(name, `runs ${version} already`);
  for (const { node } of plan.manual) progress.finish(node.name, "must be upgraded by hand");
  for (const node of plan.underWay) await upgradeOne(run, node, nodeSteps.awaitEnd(node, null));
  const artifacts = new Map<PackageFile, string>();
  for (const file of new Set(plan.steps.map((step) => step.file))) {
    const name = `orch-${file.kind}-${file.architecture}`;
    artifacts.set(
      file,
      await sendFile(client, { kind: "package", name, path: file.path }, progress.set),
    );
    progress.finish(name);
  }
  const artifactOf = ({ file }: Step): string => artifacts.get(file) ?? "";
  for (const { node } of plan.steps) progress.set({ key: node.name, text: "waiting" });
  await forAll(plan.steps, (step) => nodeSteps.prepare(step, artifactOf(step)));
  let left = plan.steps;
  for (;;) {
    refuse(lostNodes(await members(client), version));
    const step = nextStep(left, (await client.get("/v1/cluster")).manager);
    if (step === undefined) return;
    await upgradeOne(run, step.node, nodeSteps.install(step, artifactOf(step)));
    left = left.filter((other) => other !== step);
  }
}

/** Adds to an error what has become of the other nodes. */
async function upgradeOne(run: Run, node: Member, work: Promise<void>): Promise<void> {
  const { progress, version, upgraded } = run;
  const beganMs = performance.now();
  try {
    await work;
  } catch (error) {
    const reason = faultOf(error);
    const names = upgraded.map(({ name }) => name);
    const others =
      names.length === 0
        ? "No other node was changed."
        : `Version ${version} stays on ${someInWords(names)}, and both versions can share the cluster. To go back there too, run this command with the old packages.`;
    const message = `${reason.message}\nThe upgrade stopped at ${node.name}. ${others}`;
    const details = { ...reason.details, upgraded: names };
    throw new OrchError({ ...reason, message, details }, error);
  }
  upgraded.push(node);
  progress.finish(node.name, `runs ${version} (${formatAge(performance.now() - beganMs)})`);
}

/** Does a check on all nodes, and then throws one error that names every node that failed it. */
async function forAll<Item extends { readonly node: Member }>(
  items: readonly Item[],
  check: (item: Item) => Promise<void>,
): Promise<void> {
  const failures: { readonly name: string; readonly reason: Fault }[] = [];
  await mapParallel(items, PARALLEL_NODES, async (item) => {
    await check(item).catch((error: unknown) =>
      failures.push({ name: item.node.name, reason: faultOf(error) }),
    );
  });
  const [first] = failures;
  if (first === undefined) return;
  const lines = [...Map.groupBy(failures, ({ reason }) => reason.message)].map(
    ([message, some]) => `${someInWords(some.map(({ name }) => name).toSorted())}: ${message}`,
  );
  const hint = [...new Set(failures.map(({ reason }) => reason.hint))].join(" ").trim();
  const message = [`The upgrade cannot begin. ${UNCHANGED}`, ...lines].join("\n");
  throw new OrchError(fault(first.reason.code, message, hint, { failures }));
}

/** Exit code 0 means that every node runs the version. */
function leftOver({ version }: Run, { manual }: Plan, nodes: readonly Member[]): Fault | null {
  const names = nodes.filter((node) => node.version !== version).map(({ name }) => name);
  if (names.length === 0) return null;
  const head = `${nodes.length - names.length} of ${nodes.length} nodes run orch ${version}. Not upgraded: ${someInWords(names)}`;
  const message = [head, ...manual.map(({ advice }) => advice)].join("\n");
  const hint =
    manual.length > 0
      ? "Upgrade one machine at a time, and wait until `orch node ls` shows it as ready."
      : "A node has joined meanwhile, or somebody else upgrades too. Run the command again.";
  return fault("conflict", message, hint, { left: names });
}
