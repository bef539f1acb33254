import type { Condition } from "../contract/conditions.ts";
import type { Repository } from "../state/git/repository.ts";
import { about, advice } from "./condition.ts";

/** Why pushes to the repository are not deployed. Null if they are. */
export function repositoryProblem({ pause, failure, followed, heads }: Repository): string | null {
  if (pause === "removed") return "The job was removed";
  if (pause === "restored") return "The cluster was restored from a backup";
  if (failure !== null) return failure;
  const isMissing = followed !== null && heads.every(({ branch }) => branch !== followed);
  return isMissing ? `The repository has no branch ${followed}` : null;
}

export function repositoryConditions(repositories: Iterable<Repository>): readonly Condition[] {
  return [...repositories].flatMap((repository) => {
    const [{ job, pause }, cause] = [repository, repositoryProblem(repository)];
    if (cause === null || pause === "removed") return [];
    return about("job", job, [
      {
        code: "git-failing",
        severity: "warning",
        summary: `Pushes to the repository of ${job} are not deployed`,
        cause,
        remedy: pause === null ? null : advice("Deploy them again", "git", "deploy", job),
        diagnosis: advice("See the repository", "git", "ls"),
      },
    ]);
  });
}
