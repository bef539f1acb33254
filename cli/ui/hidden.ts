import type { JobDiffView } from "../../contract/jobs/history.ts";

/** Hooks have environments too. */
const ENVIRONMENT = /(?:^|\.)environment(?:\.|$)/;

/** Says which variables have changed, but not what they are. */
export function withoutEnvironments(diff: JobDiffView): JobDiffView {
  return {
    ...diff,
    services: diff.services.map((service) => ({
      ...service,
      keys: service.keys.map((each) =>
        ENVIRONMENT.test(each.key)
          ? { key: each.key, from: hidden(each.from), to: hidden(each.to) }
          : each,
      ),
    })),
  };
}

function hidden(value: string | null): string | null {
  return value === null ? null : "(hidden)";
}
