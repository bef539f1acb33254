import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { engineVolumeName } from "../../state/tasks/volume.ts";
import type { PrivateEngine } from "../fixtures/docker-engine.ts";
import type { ProcessCluster } from "../fixtures/process-cluster.ts";
import { IMAGE } from "./crates.ts";
import { submit, type WantedJob } from "./jobs.ts";
import { judgeSole, type SoleVerdict } from "./sole.ts";

/**
 * A Docker job that writes to a named volume all the time. Its data must stay on one machine, only
 * one container may write at a time, and nothing that was written may be lost.
 */

const SCRIPT = fileURLToPath(new URL("sole-task.sh", import.meta.url));
const JOB = "diary";
const VOLUME = "pages";
const FILE = "diary.log";
const BEATS_PER_SECOND = 10;

/** The tasks of this job that must run at the end. */
export const DIARY_JOB: WantedJob = {
  name: JOB,
  version: 1,
  replicas: 1,
  change: null,
  word: `/pages/${FILE}`,
};

/** Submits the job. Its task does not run longer than `lifeSeconds`. */
export async function startDiary(cluster: ProcessCluster, lifeSeconds: number): Promise<void> {
  // Compose would replace variables in the script, so each `$` is written twice.
  const script = readFileSync(SCRIPT, "utf8").replaceAll("$", () => "$$");
  const beats = String(lifeSeconds * BEATS_PER_SECOND);
  const compose = [
    "services:",
    "  web:",
    `    image: ${IMAGE}`,
    `    command: ${JSON.stringify(["sh", "-c", script, "sh", `/pages/${FILE}`, beats])}`,
    "    stop_grace_period: 2s",
    `    volumes: ["${VOLUME}:/pages"]`,
    "    deploy:",
    "      restart_policy: {delay: 1s}",
    '      resources: {reservations: {cpus: "0.01", memory: 8m}}',
    `volumes: {${VOLUME}: {}}`,
    "",
  ].join("\n");
  await submit(cluster, JOB, compose);
}

function pathIn(engine: PrivateEngine): string {
  return join(engine.volumePath(engineVolumeName(JOB, { name: VOLUME })), FILE);
}

/** Whether the engine has the data of the job. */
export function hasDiary(engine: PrivateEngine): boolean {
  return existsSync(pathIn(engine));
}

/** Follows the file to which the job writes, in the volumes of all engines. */
export class Diary {
  readonly #engines: readonly PrivateEngine[];
  #text: Buffer = Buffer.alloc(0);
  #problem: string | null = null;

  constructor(engines: readonly PrivateEngine[]) {
    this.#engines = engines;
  }

  /** Checks that one engine has the file, and that it still contains everything seen before. */
  look(): void {
    const found = this.#engines.map((engine) => pathIn(engine)).filter((path) => existsSync(path));
    const [path = null] = found;
    const text = path === null ? Buffer.alloc(0) : readFileSync(path);
    if (found.length !== 1) {
      this.#problem ??= `${found.length} engines have the data of ${JOB}: ${found.join(", ")}`;
    } else if (!text.subarray(0, this.#text.length).equals(this.#text)) {
      this.#problem ??= `${JOB} has lost data: ${this.#text.length} bytes were written, and ${text.length} are left or were changed`;
    } else {
      this.#text = text;
    }
  }

  /** Judges everything that the job has written. Ignores a line that is still being written. */
  verdict(): SoleVerdict {
    this.look();
    const text = this.#text.toString("utf8");
    const verdict = judgeSole(text.slice(0, text.lastIndexOf("\n") + 1));
    const lost = this.#problem === null ? [] : [this.#problem];
    return { ...verdict, violations: [...lost, ...verdict.violations] };
  }

  keep(path: string): void {
    writeFileSync(path, this.#text);
  }
}
