import { Document, type Scalar, visit } from "yaml";
import { type StoredFile, storedFiles } from "../../state/configs/stored-files.ts";
import type { JobSpec } from "../../state/spec.ts";
import { fileKey, topFile, topVolume } from "./mounts.ts";
import { topNetwork } from "./networks.ts";
import { serviceEntry } from "./service.ts";
import { type Section, section } from "./values.ts";
import { volumeDataKeys } from "./protection.ts";

/**
 * Writes a job as one Compose file, which orch reads as the same job. `configs` has the contents of
 * the job's own configs in base64url. For its other configs, and for all its secrets, the file
 * refers to the content in the cluster.
 */
export function exportJob(
  { name, services }: JobSpec,
  configs: readonly { readonly name: string; readonly data: string }[],
): string {
  const files = services.flatMap(storedFiles);
  const dataOf = (file: StoredFile): string | null =>
    file.kind === "config" ? (configs.find((each) => each.name === file.name)?.data ?? null) : null;
  const filesOf = (kind: StoredFile["kind"]): ReadonlyMap<string, Section> =>
    new Map(
      files
        .filter((file) => file.kind === kind)
        .map((file) => [fileKey(file, files), topFile(file, dataOf(file))]),
    );
  const named = services.flatMap(({ volumes }) => volumes.filter((each) => each.kind === "named"));
  const mounts = Map.groupBy(named, (each) => each.name);
  const networks = services.flatMap((service) => service.networks ?? []);
  // These are maps, because an object would move names that are numbers to the front.
  return yamlText(
    section({
      name,
      services: new Map(services.map((each) => [each.name, serviceEntry(each, files)])),
      networks: new Map(networks.map((each) => [each.name, topNetwork(each)])),
      volumes: new Map(
        named.map((each) => [
          each.name,
          topVolume(each, mounts.get(each.name) ?? [], volumeDataKeys(services, each.name)),
        ]),
      ),
      configs: filesOf("config"),
      secrets: filesOf("secret"),
    }),
  );
}

/** Writes a Compose file. `adjust` may give nodes another style or a tag. */
export function yamlText(file: Section, adjust?: (document: Document) => void): string {
  const document = new Document(file, { aliasDuplicateObjects: false });
  visit(document, {
    Scalar: (place, scalar) => {
      const { value } = scalar;
      if (typeof value !== "string") return;
      scalar.type = styleOf(value);
      // A single dollar sign would begin a variable.
      if (place !== "key") scalar.value = value.replaceAll("$", () => "$$");
    },
  });
  adjust?.(document);
  const text = document.toString({ lineWidth: 0, doubleQuotedAsJSON: true });
  // Escape these characters, because terminals act on them. They occur only in double quotes, where
  // escapes work.
  return text.replaceAll(
    /[\u007f-\u009f\u2028-\u202e\u2066-\u2069\ufeff]/g,
    (character) => `\\u${(character.codePointAt(0) ?? 0).toString(16).padStart(4, "0")}`,
  );
}

/**
 * Only simple words go without quotes, because YAML parsers disagree on what counts as a number.
 */
function styleOf(text: string): Scalar.Type {
  if (/^[!-~][ -~]*\n(?:[ -~]*\n)*(?<=[!-~]\n)$/.test(text)) return "BLOCK_LITERAL";
  const isWord = /^[A-Za-z_/][\w./:@=-]*$/.test(text) && !/^(?:y|n|yes|no|on|off)$/i.test(text);
  return isWord ? "PLAIN" : "QUOTE_DOUBLE";
}
