import { mkdtemp, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Build } from "../../compose/build/build.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import { imageNeed } from "../../state/access/mounts.ts";
import { isSameName, parseImage, TRAVEL_HOST } from "../../state/services/image.ts";
import { docker, ownBuilder } from "../build/docker.ts";
import { imagesNamedBy } from "../build/inputs.ts";
import { nameNeed } from "../../state/access/grants.ts";

/*
 * A builder prefers the images of its engine, which other jobs have pulled with their logins. So a
 * token's build gets such an image only with a grant, or if its registry gives it to everybody.
 */

const REGISTRY_MS = 10_000;

/**
 * Throws OrchError `forbidden` if the Dockerfile names another image of the engine. Returns the
 * variables with which BuildKit refuses those too that a Dockerfile names in a roundabout way.
 */
export async function confineBases(
  build: Build,
  grants: readonly string[],
): Promise<Record<string, string>> {
  if (!(await ownBuilder()).hasBuildx) {
    if (nameNeed("image", "*").isMetBy(grants)) return {};
    const message = `Cannot build ${build.service} on a node without Docker's plugin buildx: it needs the grant image=*, because the older builder gives it every image of that node`;
    throw new OrchError(
      fault("forbidden", message, "Or install the package docker-buildx there.", {
        grants: ["image=*"],
      }),
    );
  }
  const { stdout, failure } = await docker(["image", "ls", "--format={{.Repository}}:{{.Tag}}"]);
  if (failure !== null) throw new OrchError(fault("engine-unavailable", failure, ""));
  // Nobody can guess the tags of the images that orch has named.
  const guarded = stdout
    .split("\n")
    .filter((tag) => tag !== "" && !tag.includes("<none>") && !tag.startsWith(`${TRAVEL_HOST}/`))
    .filter((tag) => !imageNeed(tag).isMetBy(grants));
  const named = imagesNamedBy(build);
  const wanted = guarded.filter((tag) => named.some((name) => isSameName(name, tag)));
  const answers = await Promise.all(wanted.map(isPublic));
  const lacking = wanted.filter((_, nth) => !answers[nth]);
  if (lacking.length > 0) {
    const needed = [...new Set(lacking.map((tag) => imageNeed(tag).grant))];
    const message = `Cannot build ${build.service} on a node: it needs the grant ${listInWords(needed)}, because no registry gives ${listInWords(lacking)} to everybody`;
    throw new OrchError(fault("forbidden", message, "", { grants: needed }));
  }
  const rules = guarded
    .filter((tag) => !wanted.includes(tag))
    .map(parseImage)
    .flatMap(({ repository, tag }) =>
      ["", "@*"].map((end) => `docker-image://${repository}:${tag}${end}`),
    )
    .map((identifier) => ({ action: "DENY", selector: { identifier } }));
  const path = join(await mkdtemp(join(tmpdir(), "policy-")), "policy.json");
  await writeFile(path, JSON.stringify({ rules }));
  return { EXPERIMENTAL_BUILDKIT_SOURCE_POLICY: path };
}

/** The engine asks the registry without a login, and with its own settings for that registry. */
function isPublic(image: string): Promise<boolean> {
  const socketPath = new URL(process.env["DOCKER_HOST"] ?? "").pathname;
  const request = { socketPath, path: `/distribution/${image}/json`, agent: false };
  return new Promise((resolve) => {
    get({ ...request, signal: AbortSignal.timeout(REGISTRY_MS) }, (answer) =>
      resolve(answer.resume().statusCode === 200),
    ).on("error", () => resolve(false));
  });
}
