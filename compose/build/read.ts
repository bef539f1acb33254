import type { Project } from "../document/load.ts";
import type { Reading } from "../document/problem.ts";
import {
  quote,
  textAt,
  textTree,
  type Tree,
  valueAt,
  withEntries,
  withServices,
  withValue,
} from "../document/tree.ts";
import { readImage } from "../job/program.ts";
import {
  asksForNothing,
  type Field,
  isNothing,
  readBoolean,
  readerOf,
  readRecord,
  readSection,
  readString,
  readWord,
  readWords,
  refuse,
} from "../job/reading.ts";
import type { Build } from "./build.ts";
import { baseOf, BUILDX_KEYS, PLAIN_KEYS } from "./flags.ts";
import { readSecrets } from "./secrets.ts";

const FLAG_KEYS = { ...PLAIN_KEYS, ...BUILDX_KEYS };
const OWN_KEYS = ["context", "dockerfile_inline", "platforms", "tags", "pull", "secrets"];
const BUILD = { supported: [...OWN_KEYS, ...Object.keys(FLAG_KEYS)], refused: {} };

/**
 * Takes the builds out of a project. In the returned document each such service has an `image`
 * instead, so that no argument or secret of a build reaches the cluster. `job` is the job's name.
 */
export function takeBuilds(
  project: Project,
  job: string,
  reading: Reading,
): { readonly document: Tree; readonly builds: readonly Build[] } {
  const fields = new Map<Build, Field>();
  const document = withServices(project.document, (name, service) => {
    const tree = valueAt(service, "build");
    if (tree === null || asksForNothing(tree)) return service;
    const field = { path: `services.${name}.build`, at: tree.at, tree };
    const given = valueAt(service, "image");
    const isNamed = given !== null && !asksForNothing(given);
    const image = isNamed ? given : textTree(defaultImage(job, name), tree.at);
    const policy = textAt(service, "pull_policy") ?? "";
    const build = {
      service: name,
      image:
        readImage(reading, { path: `services.${name}.image`, at: image.at, tree: image }) ?? "",
      isNamed,
      platform: textAt(service, "platform") || null,
      mayPull: isNamed && policy !== "build" && policy !== "never",
      ...readBuild(reading, field, project),
    };
    fields.set(build, field);
    return withEntries(withValue(service, "image", image), (key, value) => {
      if (key === "pull_policy" && policy === "build") return textTree("never", value.at);
      return key === "build" ? null : value;
    });
  });
  const builds = [...fields.keys()];
  for (const [build, field] of fields) checkBases(reading, field, build, builds);
  return { document, builds };
}

/** Docker allows fewer names for an image than orch does for a service. */
function defaultImage(job: string, service: string): string {
  const name = `${job}-${service}`.toLowerCase();
  return name.replaceAll(/[^a-z\d._-]|[._-]{2,}/g, "-").replaceAll(/^[._-]+|[._-]+$/g, "") || "app";
}

function readBuild(
  reading: Reading,
  field: Field,
  project: Project,
): Omit<Build, "service" | "image" | "isNamed" | "platform" | "mayPull"> {
  const fields = readSection(reading, field, BUILD);
  const at = readerOf(reading, fields);
  const context = at("context", readWord) ?? "";
  const inline = at("dockerfile_inline", readString);
  const dockerfile = fields.get("dockerfile");
  if (inline !== null && dockerfile !== undefined && !isNothing(dockerfile))
    refuse(reading, dockerfile, "the build also has dockerfile_inline", "Remove one of the two.");
  const flags = Object.entries(FLAG_KEYS).map(
    ([key, read]) => [key, at(key, (_, value) => read(reading, value, context)) ?? []] as const,
  );
  const secrets = at("secrets", (_, value) => readSecrets(reading, value, project));
  const bases = Object.entries(at("additional_contexts", readRecord) ?? {}).flatMap(
    ([name, value]) => {
      const base = baseOf(value);
      return base === null ? [] : [[name, base] as const];
    },
  );
  const buildxKeys = flags.flatMap(([key, words]) =>
    key in BUILDX_KEYS && words.length > 0 ? key : [],
  );
  if (bases.length > 0) buildxKeys.push("additional_contexts");
  if (secrets !== null && secrets.flags.length > 0) buildxKeys.push("secrets");
  return {
    context,
    inline,
    platforms: at("platforms", readWords) ?? [],
    tags: at("tags", readWords) ?? [],
    pull: at("pull", readBoolean) ?? false,
    bases: Object.fromEntries(bases),
    flags: [...flags.flatMap(([, words]) => words), ...(secrets?.flags ?? [])],
    environment: secrets?.environment ?? {},
    missingSecret: secrets?.missingSecret ?? null,
    buildxKeys: [...new Set(buildxKeys)],
  };
}

/** Refuses a context that names a service without a build, or that leads back to this build. */
function checkBases(reading: Reading, field: Field, build: Build, builds: readonly Build[]): void {
  const needed = new Set(Object.values(build.bases));
  for (const name of needed)
    if (!builds.some(({ service }) => service === name)) {
      const message = `there is no service ${quote(name)} with a build`;
      refuse(
        reading,
        field,
        message,
        "To use an image as a context, write `docker-image://IMAGE`.",
      );
    }
  // A loop over a set also visits what is added meanwhile.
  for (const name of needed)
    for (const base of Object.values(builds.find(({ service }) => service === name)?.bases ?? {}))
      needed.add(base);
  if (needed.has(build.service))
    refuse(
      reading,
      field,
      "the build needs its own image",
      "Remove one `service:` from additional_contexts.",
    );
}
