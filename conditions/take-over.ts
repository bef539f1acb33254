import { advice, type Draft, utcText } from "./condition.ts";

/** A take-over is under way, or Compose has started the project again beside the job. */
export type ComposeFacts =
  | { readonly kind: "open"; readonly text: string }
  | { readonly kind: "runs-again"; readonly nodeName: string }
  | {
      readonly kind: "had-two-writers";
      readonly nodeName: string;
      readonly atMs: number;
      /** Name one of the job's volumes in a command. */
      readonly words: readonly string[];
    };

export function composeDraft(job: string, facts: ComposeFacts): Draft {
  if (facts.kind === "open") {
    const summary = `${job} is being taken over from Compose`;
    return { code: "taking-over", severity: "progress", summary, cause: facts.text };
  }
  if (facts.kind === "had-two-writers")
    return {
      code: "two-writers",
      severity: "critical",
      summary: `The data of ${job} may have had two writers`,
      cause: `Docker Compose has run beside the job on ${facts.nodeName} at ${utcText(facts.atMs)}. Writes may be lost at the next restart, and files may be damaged. Export and check the data, or restore an earlier snapshot or backup`,
      remedy: advice("Go on with the data as it is", "volume", "accept", ...facts.words),
    };
  return {
    code: "compose-running",
    severity: "critical",
    summary: `Docker Compose runs ${job} again on ${facts.nodeName}`,
    cause: `Its containers and the job's tasks may write to the same data. Run \`docker compose -p ${job} down\` there, without -v`,
  };
}
