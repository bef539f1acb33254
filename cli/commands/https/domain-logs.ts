import { domainToASCII } from "node:url";
import type { LoggedRequest, ProxyLog } from "../../../contract/requests.ts";
import { pause } from "../../../io/waits.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import { covers, isDomain, isWildcard, STATUS_LIST } from "../../../state/names.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { pinMoment } from "../../duration.ts";
import { readRange } from "../../time-flags.ts";
import { usageError } from "../../errors.ts";
import { readAddresses } from "../../ingress/addresses.ts";
import {
  droppedText,
  FOLLOW_MS,
  missingText,
  RequestReader,
  type RequestSearch,
  requestText,
  whyNoLog,
} from "../../ingress/requests.ts";
import { note, paint, print, printJsonLine } from "../../output/output.ts";
import { drained } from "../../streams.ts";
import { readStaleWithoutManager } from "../no-manager.ts";

export interface RequestFlags {
  readonly follow?: boolean;
  readonly status?: string;
  readonly since?: string;
  readonly until?: string;
  readonly grep?: string;
  readonly tail?: string;
}

const DEFAULT_TAIL = "100";
const PASSING: ReadonlySet<string> = new Set(["unreachable", "no-manager", "overloaded"]);

/** `orch domain logs [DOMAIN]` */
export async function domainLogs(
  { client, json }: CommandContext,
  name: string | undefined,
  flags: RequestFlags,
): Promise<void> {
  const search = searchOf(name, flags);
  const [reader, { signal }] = [new RequestReader(client), new AbortController()];
  const printAll = async (
    requests: AsyncIterable<LoggedRequest> | readonly LoggedRequest[],
  ): Promise<number> => {
    let count = 0;
    for await (const request of requests) {
      count += 1;
      if (json) printJsonLine(request);
      else printRequest(request);
      if (process.stdout.writableNeedDrain) await drained(process.stdout);
    }
    return count;
  };
  if (flags.follow !== true) await readStaleWithoutManager(client);
  const count = await printAll(reader.read(search(), signal));
  let missing = noteGaps(reader.proxies, new Set());
  if (!client.readsStale)
    await explain(client, search()["domain"], count === 0 && missing.size === 0);
  if (flags.follow !== true) {
    noteRange(reader.proxies, flags, count);
    if (missing.size > 0) process.exitCode = 1;
    return;
  }
  for (let readAtMs = performance.now(); ;) {
    await pause(FOLLOW_MS, signal);
    try {
      // What came before a failure comes again in the next read.
      const fresh = await Array.fromAsync(reader.read(search(), signal));
      const whole = new Set(
        reader.proxies.flatMap((proxy) => (proxy.missing === null ? proxy.node : [])),
      );
      await printAll(fresh.filter(({ node }) => whole.has(node)));
      [missing, readAtMs] = [noteGaps(reader.proxies, missing), performance.now()];
    } catch (error) {
      const isLate = performance.now() - readAtMs >= client.timeoutMs;
      if (isLate || !PASSING.has(faultOf(error).code)) throw error;
    }
  }
}

function printRequest(request: LoggedRequest): void {
  const text = requestText(request);
  print(`${request.time} ${request.node} `, request.status >= 500 ? paint("red", text) : text);
}

/** Returns the nodes that do not answer. Those in `known` are not named again. */
function noteGaps(proxies: readonly ProxyLog[], known: ReadonlySet<string>): ReadonlySet<string> {
  const missing = proxies.filter((proxy) => proxy.missing !== null);
  for (const proxy of proxies) if (proxy.dropped > 0) note(droppedText(proxy));
  for (const proxy of missing)
    if (!known.has(proxy.node)) note(paint("red", "Error:"), ` ${missingText(proxy)}`);
  return new Set(missing.map(({ node }) => node));
}

function noteRange(proxies: readonly ProxyLog[], flags: RequestFlags, count: number): void {
  if (flags.since === undefined && flags.tail === undefined && count === Number(DEFAULT_TAIL))
    return note(`These are the last ${count} requests. Use --since or --tail to see more.`);
  if (count === 0) note("No request matches.");
  if (flags.since === undefined && count > 0) return;
  const begins = proxies.flatMap(({ node, beginsAt }) =>
    beginsAt ? `${beginsAt} on ${node}` : [],
  );
  if (begins.length > 0) note(`The log begins at ${someInWords(begins)}.`);
}

/** Says why no lines come. A domain that was removed may still have old ones. */
async function explain(
  client: Client,
  domain: string | undefined,
  isEmpty: boolean,
): Promise<void> {
  const off = whyNoLog((await client.get("/v1/ingress")).settings);
  if (off !== null) note(off);
  if (domain === undefined || !isEmpty) return;
  const routes = await readAddresses(client);
  if (routes.some((route) => covers(route.domain, domain))) return;
  const message = `No service has the domain ${domain}, and no request for it matches`;
  throw new OrchError(fault("not-found", message, "`orch domain ls` shows all domains."));
}

function searchOf(name: string | undefined, flags: RequestFlags): () => RequestSearch {
  const domain = name === undefined ? undefined : domainToASCII(name);
  if (
    domain !== undefined &&
    (!(isDomain(domain) || isWildcard(domain)) || name?.includes("/") === true)
  ) {
    const hint = "Give only the domain, such as shop.example.com. --grep finds a path.";
    throw usageError(`Invalid domain "${name}"`, hint);
  }
  const status = flags.status?.toLowerCase();
  if (status !== undefined && !STATUS_LIST.test(status))
    throw usageError(`Invalid --status "${flags.status}"`, "Write it like 502, 5xx or 404,5xx.");
  if (flags.tail !== undefined && !/^\d{1,6}$/.test(flags.tail))
    throw usageError(`Invalid --tail "${flags.tail}"`, "Give a number of requests, such as 100.");
  if (flags.follow === true && flags.until !== undefined)
    throw usageError("--follow and --until exclude each other", "Leave out one of them.");
  const range = readRange(flags);
  const [since, until] = [range.since, range.until].map((moment) => moment && pinMoment(moment));
  const tail = flags.tail ?? (since === null ? DEFAULT_TAIL : undefined);
  const grep = flags.grep || undefined;
  return () => ({ domain, status, grep, tail, since: since?.(), until: until?.() });
}
