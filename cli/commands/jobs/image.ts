import type { ImageRemovalView, ImageView } from "../../../contract/artifacts.ts";
import { nodeArchitecture, platformFor } from "../../../lib/architecture.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { OwnDetails } from "../../artifacts/inspected.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { bytes } from "../../output/stats-table.ts";

/** `orch image push IMAGE…` */
export async function imagePush(context: CommandContext, names: readonly string[]): Promise<void> {
  const { client, json, quiet } = context;
  const { imageSchema } = await import("../../../state/schemas/services/image.ts");
  // Jobs find a pushed image by its tag, so one that is named by a digest would become `latest`.
  const wrong = names.find((name) => name.includes("@") || !imageSchema.safeParse(name).success);
  if (wrong !== undefined)
    throw usageError(`Invalid image "${wrong}"`, "Give a name such as shop:dev.");
  const [{ inspectImage, sendImage, withFiles }, { variantsOf }, { Progress }] = await Promise.all([
    import("../../artifacts/send-image.ts"),
    import("../../build/docker.ts"),
    import("../../output/progress.ts"),
  ]);
  const nodes = await client.get("/v1/nodes");
  const known = [...new Set(nodes.flatMap((node) => node.architecture ?? []))];
  const found = new Map<string, readonly OwnDetails[]>();
  for (const name of names) {
    const variants = await variantsOf(await inspectImage(name), known.map(platformFor));
    const images = variants.map(({ details }) => withFiles(name, details));
    for (const { architecture } of images) requireFit(name, architecture, known);
    found.set(name, images);
  }
  const progress = new Progress(context);
  const pushed: { name: string; key: string }[] = [];
  try {
    for (const [name, images] of found) {
      const pin = await sendImage(client, { name, images, origin: "push" }, progress.set);
      const key = pin.content ?? "";
      progress.finish(name, `pushed as ${shortKey(key)}`);
      pushed.push({ name, key });
    }
  } finally {
    progress.close();
  }
  if (json) printJson(pushed);
  else if (quiet) for (const { key } of pushed) print(shortKey(key));
}

function requireFit(name: string, architecture: string, known: readonly string[]): void {
  if (known.length === 0 || known.includes(nodeArchitecture(architecture))) return;
  const message = `${name} is for ${architecture}, and the nodes are ${listInWords(known.map(imageArchitecture))}`;
  const hint = `Build it with \`docker build --platform linux/${imageArchitecture(known[0] ?? "")}\`.`;
  throw new OrchError(fault("invalid", message, hint, { image: name }));
}

/** `orch image ls` */
export async function imageLs({ client, json, quiet }: CommandContext): Promise<void> {
  const images = await client.get("/v1/images");
  if (json) return printJson(images);
  if (quiet) return images.forEach(({ key }) => print(shortKey(key)));
  const rows = images.map((image) => [
    image.name,
    shortKey(image.key),
    image.architecture === null ? "-" : imageArchitecture(image.architecture),
    image.addedAt === null ? "-" : bytes(image.storedBytes),
    image.addedAt === null ? "-" : formatAge(client.dateMs - Date.parse(image.addedAt)),
    image.jobs.map((job) => (image.isNeeded ? job : `${job} (earlier)`)).join(",") || "-",
    image.holders.join(",") || (image.isPulled ? "only the registry" : "none"),
    image.message,
  ]);
  const header = ["NAME", "KEY", "ARCH", "SIZE", "AGE", "JOBS", "HOLDERS", "MESSAGE"];
  printTable(header, rows, (row) => (images[row]?.message === "" ? null : "yellow"));
}

/** `orch image rm IMAGE…` */
export async function imageRm(
  { client, json, quiet }: CommandContext,
  names: readonly string[],
): Promise<void> {
  if (names.includes("")) throw usageError('Invalid image ""', "`orch image ls` shows the images.");
  const results: ImageRemovalView[] = [];
  for (const name of names) {
    const result = await client.remove("/v1/images", { name });
    results.push(result);
    if (json) continue;
    for (const { name: own, key, jobs } of result.removed)
      if (quiet) print(shortKey(key));
      else note(`Image ${own} (${shortKey(key)}) was removed.${lostRollback(jobs)}`);
    for (const { name: own, key, jobs } of quiet ? [] : result.kept)
      note(`Image ${own} (${shortKey(key)}) stays, because it is needed by ${listInWords(jobs)}.`);
  }
  const all = (part: keyof ImageRemovalView): ImageView[] => results.flatMap((each) => each[part]);
  if (json) printJson({ removed: all("removed"), kept: all("kept") });
}

function lostRollback(jobs: readonly string[]): string {
  return jobs.length === 0
    ? ""
    : ` An older version of ${listInWords(jobs)} cannot run without it.`;
}

function shortKey(key: string): string {
  return key.slice("sha256:".length).slice(0, 12);
}

function imageArchitecture(architecture: string): string {
  return architecture === "x64" ? "amd64" : architecture;
}

/** A registry may need seconds for the tags of one image. */
const OUTDATED_MS = 300_000;

/** `orch image outdated` */
export async function imageOutdated({
  client,
  json,
  quiet,
  timeoutMs,
}: CommandContext): Promise<void> {
  const all = await client.get("/v1/images/outdated", {}, timeoutMs ?? OUTDATED_MS);
  const outdated = all.filter(({ failure }) => failure === null);
  if (json) printJson(all);
  else if (quiet) for (const { job, service } of outdated) print(`${job}.${service}`);
  else if (all.length === 0) note("All images from registries are up to date.");
  else if (outdated.length > 0)
    printTable(
      ["SERVICE", "IMAGE", "TAG HAS MOVED", "NEWER TAGS"],
      outdated.map((each) => [
        `${each.job}.${each.service}`,
        each.image,
        each.hasMoved ? "yes" : "no",
        each.newer.join(", ") || "-",
      ]),
    );
  const failures = all.flatMap(({ image, failure }) => (failure ? `${image}: ${failure}` : []));
  if (failures.length === 0) return;
  const message = ["Some images were not checked:", ...new Set(failures)].join("\n  ");
  throw new OrchError(fault("conflict", message, ""));
}
