import type { Millis } from "../../lib/millis.ts";
import type { Worker } from "../../runtime/worker/worker.ts";
import type { NodeInput } from "./effect.ts";
import type { Leftovers } from "./leftovers.ts";

type EngineInput = Extract<
  NodeInput,
  { kind: "engine-listed" | "container" | "pulling" | "step-done" }
>;

/** Passes an engine's report to the worker. Returns the worker's next actions. */
export function fromEngine(
  input: EngineInput,
  worker: Worker,
  leftovers: Leftovers,
  now: Millis,
): ReturnType<Worker["observed"]> {
  switch (input.kind) {
    case "engine-listed":
      return worker.listed(input.statuses, now, leftovers.listed(input.others));
    case "container":
      return worker.observed(input.status, now);
    case "pulling":
      return worker.pulling(input.task, input.text, now);
    case "step-done":
      return worker.stepDone(input.task, input.step, input.outcome, now);
  }
}
