import type { Draft } from "./condition.ts";

/** A take-over is under way, or Compose has started the project again beside the job. */
export type ComposeFacts =
  | { readonly kind: "open"; readonly text: string }
  | { readonly kind: "runs-again"; readonly nodeName: string };

export function composeDraft(job: string, facts: ComposeFacts): Draft {
  if (facts.kind === "open") {
    const summary = `${job} is being taken over from Compose`;
    return { code: "taking-over", severity: "progress", summary, cause: facts.text };
  }
  return {
    code: "compose-running",
    severity: "critical",
    summary: `Docker Compose runs ${job} again on ${facts.nodeName}`,
    cause: `Its containers and the job's tasks may write to the same data. Run \`docker compose -p ${job} down\` there, without -v`,
  };
}
