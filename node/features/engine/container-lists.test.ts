import { expect, test } from "vitest";
import { fault } from "../../../lib/errors.ts";
import type { ListOutcome } from "../../../runtime/engine.ts";
import { ContainerLists } from "./container-lists.ts";

const LISTED: ListOutcome = { kind: "listed", statuses: [], others: [] };
const FAILED: ListOutcome = { kind: "failed", fault: fault("engine-unavailable", "No list", "") };

test("neither an older list nor a failed one ends the wait for a list", async () => {
  const outcomes = [LISTED, FAILED, FAILED, LISTED];
  const said: string[] = [];
  const lists: ContainerLists = new ContainerLists({
    engines: {
      list: (done) =>
        queueMicrotask(() => {
          done(outcomes.shift() ?? FAILED);
          if (outcomes.length > 0) lists.now();
        }),
    },
    deliver: ({ kind }) => void said.push(kind),
    log: (line) => void said.push(line),
  });
  lists.now();
  await lists.untilListed();
  lists.stop();
  expect(said).toEqual(["engine-listed", "No list. Trying again", "engine-listed"]);
});
