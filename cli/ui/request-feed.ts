import type { LogBatch, Subject } from "../../contract/page.ts";
import type { LoggedRequest } from "../../contract/requests.ts";
import { pause } from "../../io/waits.ts";
import { faultOf } from "../../lib/errors.ts";
import { sentences } from "../../lib/words.ts";
import type { Client } from "../client/client.ts";
import {
  droppedText,
  FOLLOW_MS,
  missingText,
  RequestReader,
  requestText,
  whyNoLog,
} from "../ingress/requests.ts";
import type { Watcher } from "./watcher.ts";

const MAX_BATCH_LINES = 2_000;

/** Sends the access log to one page, until `signal` aborts or a range with an end is read. */
export async function feedRequests(
  { client, watcher }: { readonly client: Client; readonly watcher: Pick<Watcher, "snapshot"> },
  { name, sinceMs, untilMs, grep, status }: Extract<Subject, { kind: "requests" }>,
  send: (batch: LogBatch) => boolean,
  signal: AbortSignal,
): Promise<void> {
  const range = { since: sinceMs?.toString(), until: untilMs?.toString() };
  const search = { domain: name ?? undefined, grep, status, ...range, tail: `${MAX_BATCH_LINES}` };
  const reader = new RequestReader(client);
  const gaps = new Map<string, number>();
  let [isFirst, isCut, dropped, told] = [true, false, 0, ""];
  while (!signal.aborted) {
    const notes: string[] = [];
    const requests = await Array.fromAsync(reader.read(search, signal)).catch((error: unknown) => {
      const { message, hint } = faultOf(error);
      notes.push(sentences(message, hint));
      return null;
    });
    for (const proxy of requests === null ? [] : reader.proxies) {
      if (proxy.missing !== null) notes.push(sentences(missingText(proxy)));
      if (proxy.dropped > 0) gaps.set(proxy.node, proxy.dropped + (gaps.get(proxy.node) ?? 0));
    }
    const isComplete = untilMs !== undefined && notes.length === 0;
    const lines = (requests ?? []).slice(-MAX_BATCH_LINES).map(lineOf);
    dropped += (requests?.length ?? 0) - lines.length;
    isCut ||= isFirst && lines.length === MAX_BATCH_LINES;
    const { status: ingress } = watcher.snapshot.ingress;
    const off = ingress ? whyNoLog(ingress.settings) : null;
    notes.push(...Array.from(gaps, ([node, count]) => droppedText({ node, dropped: count })));
    notes.push(...(off === null ? [] : [off]));
    if (isFirst || lines.length > 0 || notes.join() !== told) {
      if (send({ isFirst, lines, dropped, notes, hasEarlier: isCut }))
        [isFirst, dropped, told] = [false, 0, notes.join()];
      else dropped += lines.length;
    }
    if (isComplete && !isFirst) return;
    await pause(FOLLOW_MS, signal);
  }
}

/** The page shows a slot without its job, and the stream `stderr` in red. */
function lineOf(request: LoggedRequest): LogBatch["lines"][number] {
  const { time, node, status } = request;
  const stream = status >= 500 ? "stderr" : "stdout";
  return { time, slot: `ingress.${node}`, stream, text: requestText(request) };
}
