import { existsSync } from "node:fs";
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { exportJob } from "../../compose/export/job.ts";
import { replaceFile } from "../../io/files.ts";
import { messageOf } from "../../lib/errors.ts";
import { usageError } from "../errors.ts";
import type { Plan } from "./plan.ts";
import type { Swarm } from "./shapes.ts";

export interface WrittenFile {
  readonly path: string;
  /** `kept`: a file with other content was there, and it is still there. */
  readonly result: "written" | "unchanged" | "kept";
}

/** The Compose file of each job that has a chosen service. It contains the job's configs. */
export function composeFiles(
  { services, chosen }: Plan,
  swarm: Swarm,
): ReadonlyMap<string, string> {
  const configs = swarm.configs.map(({ Spec }) => ({ name: Spec.Name, data: Spec.Data ?? "" }));
  const jobs = new Set(chosen.flatMap(({ move }) => move?.job ?? []));
  return new Map(
    [...jobs].map((name) => {
      const specs = services
        .flatMap(({ move }) => (move?.job === name ? move.service : []))
        .map((service) => ({
          ...service,
          files: service.files.map((file) => ({ ...file, external: file.kind === "secret" })),
        }));
      const missing = services
        .filter(({ move, stack }) => move === null && stack === name)
        .map((each) => `# ${each.name} is left out. \`orch import swarm\` says why.\n`);
      return [name, missing.join("") + exportJob({ name, services: specs }, configs)];
    }),
  );
}

/** Only the owner may read the files, because variables often contain passwords. */
export async function writeFiles(
  folder: string,
  files: ReadonlyMap<string, string>,
): Promise<readonly WrittenFile[]> {
  const written: WrittenFile[] = [];
  for (const [job, text] of files) {
    const path = join(folder, `${job}.yaml`);
    try {
      if (existsSync(path)) {
        written.push({
          path,
          result: (await readFile(path, "utf8")) === text ? "unchanged" : "kept",
        });
        continue;
      }
      await mkdir(folder, { recursive: true, mode: 0o700 });
      await replaceFile(path, text, { sync: "nothing", isShared: true });
      written.push({ path, result: "written" });
    } catch (error) {
      throw usageError(
        `Cannot write ${path}: ${messageOf(error)}`,
        "Name another folder with --out.",
      );
    }
  }
  return written;
}
