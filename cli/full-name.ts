import { existsSync } from "node:fs";
import { OrchError } from "../lib/errors.ts";
import type { Client } from "./client/client.ts";
import type { Project } from "./project.ts";
import { findComposeFiles } from "./submit/compose-files.ts";
import { looksLikeTaskId } from "./target.ts";

/** A command that `changes` something does not trust a name that was guessed from the folder. */
export type Use = "reads" | "changes";

/** What may be a service or a slot without its job: `app` or `app.2`. */
const SHORT = /^([\w-]+)(?:\.\d+)?$/;

/**
 * Completes a target from the project in the current folder: `app` becomes `shop.app`, and no
 * target becomes `shop`. The name of a job or a task stays as it is, and so does an unknown name.
 */
export async function fullName(
  client: Pick<Client, "find">,
  text: string | undefined,
  use: Use,
  envFiles: readonly string[] = [],
): Promise<string> {
  const [, short] = SHORT.exec(text ?? "") ?? [];
  if (
    text !== undefined &&
    (!short || !(envFiles.length > 0 || mayBeProject()) || (await isTaken(client, short)))
  )
    return text;
  // The reader of Compose files is large, so it is loaded only now.
  const { readProject, requireOwnJob } = await import("./project.ts");
  const project: Project | string = await readProject(client, envFiles).catch((error: unknown) => {
    if (text === undefined || !(error instanceof OrchError)) throw error;
    return text;
  });
  if (typeof project === "string") return project;
  const job = await client.find("/v1/jobs/{name}", { name: project.name });
  const hasService = job?.services.some(({ name }) => name === short) === true;
  if (text !== undefined && !hasService) return text;
  const full = text === undefined ? project.name : `${project.name}.${text}`;
  if (job !== null && use === "changes") requireOwnJob(project, job, full);
  return full;
}

/** Spares commands outside of a project a request. `.env` may set COMPOSE_FILE. */
function mayBeProject(): boolean {
  return "COMPOSE_FILE" in process.env || existsSync(".env") || findComposeFiles(".").length > 0;
}

async function isTaken(client: Pick<Client, "find">, name: string): Promise<boolean> {
  if (looksLikeTaskId(name) && (await client.find("/v1/tasks/{id}", { id: name })) !== null)
    return true;
  return (await client.find("/v1/jobs/{name}", { name })) !== null;
}
