import { valueAt } from "../../compose/document/tree.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { readComposeFiles } from "./submission.ts";

/**
 * Explains a service that this folder's Compose file has, but the cluster lacks. Null if the file
 * does not have it, or cannot be read.
 */
export async function undeployedError(service: string): Promise<OrchError | null> {
  const fileWith = async (profiles: readonly string[]): Promise<string | null> => {
    const choice = { files: [], name: null, profiles, envFiles: [] };
    const project = await readComposeFiles(choice).catch(() => null);
    const services = project && valueAt(project.document, "services");
    return project && services && valueAt(services, service) ? project.file : null;
  };
  const active = await fileWith([]);
  const file = active ?? (await fileWith(["*"]));
  if (file === null) return null;
  const [why, flag] = active ? ["", ""] : [", because its profile is not active", " --profile '*'"];
  return new OrchError(
    fault(
      "not-found",
      `${file} has the service ${service}, but it is not deployed${why}`,
      `\`orch run${flag} --only ${service}\` deploys it and runs its own command. After that, \`orch task run ${service}\` works too.`,
      { service },
    ),
  );
}
