import type { VNode } from "preact";
import type { IngressProblem } from "../../contract/ingress.ts";
import type { RouteRow } from "../../contract/page.ts";
import { href, requestsHref } from "../address.ts";
import { latency, rate, share } from "../format.ts";
import { useLive } from "../live.ts";
import { Table } from "./table.tsx";
import { Badge, FromNow, Prose } from "./text.tsx";

export function RouteTable({ routes }: { readonly routes: readonly RouteRow[] }): VNode {
  const all = useLive(({ plots }) => plots.traffic);
  const traffic = new Map(all?.map((each) => [each.route, each]));
  return (
    <Table
      of="routes"
      rows={routes}
      keyOf={({ url, target }) => `${url} ${serviceOf(target)}`}
      textOf={({ url, target, badge }) => `${url} ${serviceOf(target)} ${badge.text}`}
      columns={{
        // The page's own address is a secret, so the other site must not learn it.
        Route: ({ url, name }) =>
          name.startsWith("*") ? (
            url.replace("https://", "")
          ) : (
            <a href={url} target="_blank" rel="noreferrer">
              {url.replace("https://", "")}
            </a>
          ),
        State: ({ badge }) => <Badge {...badge} />,
        Service: ({ target }) =>
          target === null ? (
            serviceOf(target)
          ) : (
            <span>
              <a href={href("jobs", target.job)}>{serviceOf(target)}</a>
              <span class="dim">:{target.port}</span>
            </span>
          ),
        "Healthy tasks": ({ target }) => target && String(target.healthyTasks),
        "Requests (5 min)": ({ name }) => all && rate(traffic.get(name)?.requestsPerS ?? 0),
        "5xx": ({ name }) => {
          const { errorsPerS = 0, requestsPerS = 0 } = traffic.get(name) ?? {};
          return requestsPerS > 0 && share(errorsPerS, requestsPerS);
        },
        p95: ({ name }) => {
          const ms = traffic.get(name)?.p95Ms ?? null;
          return ms !== null && latency(ms);
        },
        Log: ({ name }) => <a href={requestsHref(name.replace(/\/.*/, ""))}>requests</a>,
        Expiry: ({ expiresAt }) => expiresAt && <FromNow time={expiresAt} />,
        Message: ({ problem, nextAttemptAt }) =>
          problem && (
            <>
              <Problem {...problem} />
              {nextAttemptAt && (
                <span class="dim">
                  {" "}
                  Next attempt: <FromNow time={nextAttemptAt} />.
                </span>
              )}
            </>
          ),
      }}
    />
  );
}

function serviceOf(target: RouteRow["target"]): string {
  return target === null ? "the published page" : `${target.job}.${target.service}`;
}

export function Problem({ message, hint }: IngressProblem): VNode {
  return (
    <>
      <Prose text={message.endsWith(".") ? message : `${message}.`} />{" "}
      <span class="dim">
        <Prose text={hint} />
      </span>
    </>
  );
}
