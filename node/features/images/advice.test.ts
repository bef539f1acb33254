import { expect, test } from "vitest";
import type { ImageOffer } from "../../../contract/jobs/image-advice.ts";
import { faultOf } from "../../../lib/errors.ts";
import type { ImagePin, LocalImage } from "../../../state/services/image.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { adviseAll } from "./advice.ts";

const hash = (digit: string): string => `sha256:${digit.repeat(64)}`;
type Local = NonNullable<ImageOffer["local"]>;

function built(digit: string): Local {
  const [id, createdMs] = [hash(digit), Number(digit)];
  return {
    digest: null,
    id,
    content: hash("abcd".charAt(createdMs)),
    createdMs,
    platform: "linux/amd64",
  };
}
const [OLD, RUNNING, NEW] = [built("1"), built("2"), built("3")];
const SENT = { digest: null, id: hash("c"), content: hash("c") };
const PULLED = { digest: hash("9"), id: null };
const ARM = { ...NEW, platform: "linux/arm64" };
/** The containerd store gives every image its id as a digest. */
const DOUBTFUL = { ...NEW, digest: NEW.id };

interface Case extends Partial<Pick<ImageOffer, "build" | "local">> {
  readonly present?: ImagePin;
  /** Whether the registry has the tag, and every digest. */
  readonly isListed?: true;
  readonly pull?: true;
  readonly policy?: ServiceSpec["pull"];
  /** The node's own image with the tag. */
  readonly onNode?: LocalImage;
}

function ask(
  given: Case,
  services: readonly ServiceSpec[],
  offers: readonly ImageOffer[],
): ReturnType<typeof adviseAll> {
  const { present, isListed = false, pull = false } = given;
  return adviseAll(
    jobSpec("j", ...services),
    { offers, pull, architectures: [["x64"]] },
    {
      isInRegistry: async () => isListed,
      sources: async () => ({
        local: given.onNode ?? null,
        present,
        isUnpinned: false,
        isFresh: false,
        pinned: async () => (present ? RUNNING : null),
        others: async () => [],
        registry: async () =>
          isListed
            ? { kind: "digest", digest: hash("8") }
            : { kind: "failed", reason: "no", hint: "" },
      }),
    },
  );
}

function outcome(given: Case): Promise<string> {
  const { build = null, local = null, policy } = given;
  const service = serviceSpec("web", { image: "app:1", ...(policy && { pull: policy }) });
  return ask(given, [service], [{ service: "web", image: "app:1", build, local }]).then(
    ([advice]) => `${advice?.action}${advice?.remark ? ", and say why" : ""}`,
    (error: unknown) => faultOf(error).code,
  );
}

test.each<[string, Case, string]>([
  ["a service with only a build", { build: "always", isListed: true }, "build"],
  ["a build whose image can be pulled", { build: "if-missing", isListed: true }, "leave"],
  [
    "a build whose image cannot be pulled",
    { build: "if-missing", local: OLD },
    "build, and say why",
  ],
  ["a pulled image while its registry is away", { build: "if-missing", present: PULLED }, "leave"],
  ["the result of `orch build`", { build: "if-missing", isListed: true, local: NEW }, "send"],
  [
    "--no-build with an earlier build",
    { build: "skipped", local: DOUBTFUL, isListed: true },
    "send",
  ],
  ["--no-build on another machine", { build: "skipped", present: SENT }, "pin"],
  ["--no-build without any build", { build: "skipped", isListed: true }, "image-missing"],
  ["--no-build with pull_policy: never", { build: "skipped", policy: { kind: "never" } }, "leave"],
  ["a new local image", { local: NEW, present: SENT }, "send"],
  ["an old local image", { local: OLD, present: SENT }, "pin, and say why"],
  ["an old local image of a pulled service", { local: OLD, present: PULLED }, "leave"],
  ["a tag that was moved back on the node", { local: OLD, onNode: OLD, present: SENT }, "send"],
  ["a pulled image", { local: { ...NEW, digest: hash("7") } }, "leave"],
  ["a pulled image in the containerd store", { local: DOUBTFUL, isListed: true }, "leave"],
  ["a built image in the containerd store", { local: DOUBTFUL }, "send"],
  ["pull_policy: always", { local: NEW, policy: { kind: "always" } }, "leave"],
  ["pull_policy: never", { local: NEW, policy: { kind: "never" }, pull: true }, "leave"],
  ["an image for another processor", { local: ARM }, "cannot-place"],
  ["the same if a registry has the tag", { local: ARM, isListed: true }, "leave"],
  ["--pull", { pull: true, isListed: true, local: NEW }, "pin"],
  ["--pull while the registry is away", { pull: true, present: PULLED }, "image-missing"],
  ["--pull with an image that was never pulled", { pull: true, local: NEW }, "send"],
])("%s", async (_, given, expected) => {
  expect(await outcome(given)).toBe(expected);
});

test("a service that names the image of another service gets its build", async () => {
  const images = { worker: "app:latest", web: "app", db: "db" };
  const services = Object.entries(images).map(([name, image]) => serviceSpec(name, { image }));
  const advice = await ask({}, services, [
    { service: "worker", image: images.worker, build: null, local: OLD },
    { service: "web", image: images.web, build: "always", local: OLD },
  ]);
  expect(advice).toMatchObject([
    { service: "worker", action: "build", offer: "web" },
    { service: "web", action: "build", offer: "web" },
  ]);
});
