import type { Condition } from "../contract/conditions.ts";
import { counted, listInWords, sentences } from "../lib/words.ts";
import { MAX_OUTBOX, type Receiver } from "../state/receivers.ts";
import { about, advice } from "./condition.ts";

/** The cluster has each code once, so all receivers that fail share a condition. */
export function receiverConditions(receivers: Iterable<Receiver>): readonly Condition[] {
  const failing = [...receivers].filter(({ failure }) => failure !== null);
  const [first] = failing;
  if (first === undefined) return [];
  const causes = failing.map(({ name, failure, outbox: { length } }) =>
    sentences(
      `${name}: ${failure}`,
      length === 0 ? null : `It has yet to get ${counted(length, "message")}`,
      length < MAX_OUTBOX ? null : "One more will sum up the rest",
    ),
  );
  return about("cluster", "", [
    {
      code: "receiver-failing",
      severity: "warning",
      summary: `Notifications do not reach ${listInWords(failing.map(({ name }) => name))}`,
      cause: sentences(...causes, "orch keeps trying"),
      diagnosis: advice("Send a test", "notify", "test", first.name),
    },
  ]);
}
