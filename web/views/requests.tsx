import type { VNode } from "preact";
import { requestsHref, type RequestSearch } from "../address.ts";
import { useLive } from "../live.ts";
import { SearchedLines } from "../parts/lines.tsx";

const STATUSES = [
  ["All", undefined],
  ["Client errors", "4xx"],
  ["Server errors", "5xx"],
] as const;

export function AccessLog(): VNode {
  const subject = useLive((live) => live.subject);
  const search: RequestSearch = subject.kind === "requests" ? subject : {};
  const domain = subject.kind === "requests" ? subject.name : null;
  return (
    <>
      <div class="head">
        <h1>Requests for {domain ?? "all domains"}</h1>
        <nav class="chips" aria-label="Statuses">
          {STATUSES.map(([label, status]) => (
            <a
              key={label}
              class="tag"
              href={requestsHref(domain, { ...search, status })}
              aria-current={status === search.status ? "page" : undefined}
            >
              {label}
            </a>
          ))}
        </nav>
      </div>
      <SearchedLines
        key={requestsHref(domain, search)}
        range={search}
        hrefOf={(range) => requestsHref(domain, { ...range, status: search.status })}
      />
    </>
  );
}
