import { type RunnerTask, type RunnerTestSuite, TestRunner } from "vitest";
import { MissingNeed } from "./need.ts";

declare module "vitest" {
  interface TaskMeta {
    /** Why this test, group or file was left out. */
    missingNeed?: string;
  }
}

/**
 * Turns a failure into a skip if its first error is `MissingNeed`. Later errors come from hooks
 * that clean up what was never made. With CI=true the failure stays.
 */
function leaveOutIfNeedy(task: RunnerTask): void {
  const first = task.result?.errors?.[0];
  if (process.env["CI"] === "true" || first?.name !== MissingNeed.name) return;
  task.meta.missingNeed = first.message;
  task.mode = "skip";
  task.result = { state: "skip" };
}

// oxlint-disable-next-line import/no-default-export -- vitest loads the default export.
export default class NeedsRunner extends TestRunner {
  /** At this time, a file has the errors from its loading. */
  override onBeforeRunSuite(suite: RunnerTestSuite): Promise<void> {
    leaveOutIfNeedy(suite);
    return super.onBeforeRunSuite(suite);
  }

  override onAfterRunSuite(suite: RunnerTestSuite): Promise<void> {
    leaveOutIfNeedy(suite);
    return super.onAfterRunSuite(suite);
  }

  override onAfterRunTask(test: RunnerTask): void {
    leaveOutIfNeedy(test);
    super.onAfterRunTask(test);
  }
}
