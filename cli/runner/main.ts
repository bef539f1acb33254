import { hash } from "node:crypto";
import { Socket } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { BuildOrder, RunnerSettings } from "../../contract/runner.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import { parseAnswer, problemsOf } from "../boundary.ts";
import { buildImages, type NodeBuilder } from "../build/builder.ts";
import { ownBuilder } from "../build/docker.ts";
import { mapPaths } from "../build/paths.ts";
import { sendBuilt } from "../build/prepare.ts";
import type { RemoteResult } from "../build/remote.ts";
import { BuildTags } from "../build/tags.ts";
import type { Client } from "../client/client.ts";
import { clientFor } from "../client/connect.ts";
import { note } from "../output/output.ts";
import { Progress } from "../output/progress.ts";
import { hiding, keptBy, type KeptLookup } from "../submit/kept-variables.ts";
import { readSubmission, submit } from "../submit/submission.ts";
import { confinedFiles, isInside, requireConfined } from "./confinement.ts";
import { CACHE_IMAGE } from "../../state/services/image.ts";
import { PRIVILEGED } from "../../state/access/grants.ts";
import { confineBases } from "./base-images.ts";
import { GIT_MACHINE } from "../../state/git/repository.ts";

/* `orch runner`, which a node starts: `orch run` for a commit, or the builds of `--build-on`. */

const TIMEOUT_MS = 30_000;

type Deploy = Extract<RunnerSettings["work"], { kind: "deploy" }>;

/** Tokens with the role view read errors. */
let withoutValues = hiding(null);

/** Prints the log to stderr, and the result to stdout. */
export async function runRunner(): Promise<void> {
  const settings = parseAnswer<RunnerSettings>(await text(new Socket({ fd: 4 })));
  const { root, work, limits, grants } = settings;
  const isPrivileged = grants === null || PRIVILEGED.isMetBy(grants);
  const client = clientFor({}, TIMEOUT_MS);
  // Without this, any branch could write into the cache mounts of production's build.
  const owner = work.kind === "deploy" ? work.job : hash("sha256", process.env["ORCH_TOKEN"] ?? "");
  const ownCache = `--build-arg=BUILDKIT_CACHE_MOUNT_NS=${owner}`;
  // The token must not reach Docker.
  delete process.env["ORCH_TOKEN"];
  const node: NodeBuilder = {
    limits: { ...limits, buildx: [...limits.buildx, ownCache] },
    environment: async (build) => (grants === null ? {} : confineBases(build, grants)),
    require: (build) => requireConfined(build, root, isPrivileged),
    onLine: (service, line) => note(withoutValues(`${service} | ${line}`)),
  };
  let result: RemoteResult = {};
  try {
    if (work.kind === "build") result = { built: await buildAndSend(client, work, root, node) };
    else await deploy(client, work, root, node);
  } catch (error) {
    const { problem } = await ownBuilder();
    const found = problem === null ? faultOf(error) : fault("engine-unavailable", problem, "");
    for (const line of problemsOf(found).slice(1)) note(withoutValues(`Also: ${line}`));
    const { problems: _shown, ...details } = found.details;
    result = { fault: { ...found, details, message: withoutValues(found.message) } };
  } finally {
    await client.close();
  }
  process.stdout.write(`${JSON.stringify(result)}\n`);
}

async function buildAndSend(
  client: Client,
  { builds: sent, wanted, pull, sends }: BuildOrder,
  root: string,
  node: NodeBuilder,
): Promise<RemoteResult["built"] & object> {
  const builds = sent.map((each) => mapPaths(each, (path) => join(root, path)));
  for (const each of builds) node.require(each);
  const progress = new Progress({ json: false, quiet: false });
  // The caller says itself that the cluster has the images.
  const silent = new Progress({ json: false, quiet: true });
  const options = { progress, tags: new BuildTags(CACHE_IMAGE), pull, flags: [], node };
  const built = await buildImages(builds, new Map(Object.entries(wanted)), options);
  for (const { service, image } of builds.filter(
    (each) => sends && Object.hasOwn(wanted, each.service),
  ))
    await sendBuilt(client, { service, image }, built.get(service) ?? [], silent);
  return Object.fromEntries(built);
}

async function deploy(
  client: Client,
  work: Deploy,
  root: string,
  node: NodeBuilder,
): Promise<void> {
  const { job, branch, commit, domain, facts } = work;
  const kept: KeptLookup = async (name) => {
    const view = await keptBy(client)(name);
    withoutValues = hiding(view);
    return view;
  };
  const checkout = {
    files: confinedFiles(root),
    isInside: (path: string) => isInside(root, path),
    variables: { ORCH_BRANCH: branch, ORCH_COMMIT: commit, ...(domain && { ORCH_DOMAIN: domain }) },
  };
  const files = work.files.map((file) => join(root, file));
  const read = await readSubmission({
    files,
    name: job,
    profiles: [],
    envFiles: [],
    kept,
    checkout,
  });
  for (const each of read.builds) node.require(each);
  if (read.origin?.kind !== "file")
    throw new OrchError(fault("invalid", "The job must come from a file of the repository", ""));
  const origin = { ...read.origin, machine: GIT_MACHINE, host: "its repository" };
  const release = { branch, ...(facts.subject && { subject: facts.subject }) };
  const stamp = {
    commit: { hash: commit, isDirty: false },
    release,
    sender: facts.author ?? "git",
  };
  const { version, changed } = await submit(client, { ...read, origin, stamp }, false, { node });
  note(changed ? `Submitted version ${version}` : `The job stays at version ${version}`);
}
