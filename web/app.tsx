import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { Subject, View } from "../contract/page.ts";
import { href } from "./address.ts";
import { isCurrent, useLive } from "./live.ts";
import { ActionDialog } from "./parts/action.tsx";
import { Banner, LinkState } from "./parts/banner.tsx";
import { Logout, LogoutPage } from "./parts/login.tsx";
import { Prose } from "./parts/text.tsx";
import { Deployments } from "./views/deployments.tsx";
import { Domains } from "./views/domains.tsx";
import { Events } from "./views/events.tsx";
import { History } from "./views/history.tsx";
import { Job } from "./views/job.tsx";
import { Jobs } from "./views/jobs.tsx";
import { Logs } from "./views/logs.tsx";
import { Node } from "./views/node.tsx";
import { Nodes } from "./views/nodes.tsx";
import { Overview } from "./views/overview.tsx";
import { AccessLog } from "./views/requests.tsx";
import { Storage } from "./views/storage.tsx";
import { Task } from "./views/task.tsx";
import { WhatIf } from "./views/what-if.tsx";

const SECTIONS: readonly (readonly [label: string, path: string, ...kinds: Subject["kind"][]])[] = [
  ["Overview", "", "overview"],
  ["Jobs", "jobs", "jobs", "job", "history", "task"],
  ["Deployments", "deployments", "deployments"],
  ["Nodes", "nodes", "nodes", "node"],
  ["Domains", "domains", "domains", "requests"],
  ["Logs", "logs", "logs"],
  ["Events", "events", "events"],
  ["Storage", "storage", "storage"],
  ["What if", "what-if", "what-if"],
];

export function App(): VNode {
  const subject = useLive((live) => live.subject);
  const view = useLive((live) => live.view);
  const isOld = useLive((live) => !isCurrent(live));
  const problems = useLive((live) => live.status?.problems ?? 0);
  const login = useLive((live) => live.login);
  const isRefused = useLive((live) => live.refusal !== null);
  const main = useRef<HTMLElement>(null);
  const [section = ""] = SECTIONS.find(([, , ...kinds]) => kinds.includes(subject.kind)) ?? [];
  const name = ("name" in subject && subject.name) || section;
  useEffect(() => {
    document.title = `${isOld ? "(?) " : problems > 0 ? `(${problems}) ` : ""}${name} · orch`;
  }, [name, problems, isOld]);
  useEffect(() => {
    // The link that was used may be gone, and the keyboard would begin again at the top.
    addEventListener("hashchange", () => {
      if (document.activeElement?.tagName !== "SELECT")
        main.current?.focus({ preventScroll: true });
    });
  }, []);
  if (useLive((live) => live.isLeaving) && login) return <LogoutPage {...login} />;
  return (
    <>
      <header>
        <a class="brand" href={href()}>
          orch
        </a>
        <nav aria-label="Views">
          {SECTIONS.map(([label, path]) => (
            <a key={label} href={href(path)} aria-current={label === section ? "page" : undefined}>
              {label}
              {path === "" && problems > 0 && <span class="count">{problems}</span>}
            </a>
          ))}
        </nav>
        <LinkState />
        {login && <Logout {...login} />}
      </header>
      <Banner />
      <main ref={main} tabIndex={-1} class={isOld ? "old" : ""}>
        {view === null ? <h1 class="loading">Loading…</h1> : <Content view={view} />}
        <p id="plot-help" hidden>
          The arrow keys choose a time, with Shift a range. Enter opens its logs.
        </p>
      </main>
      {!isRefused && <ActionDialog />}
    </>
  );
}

function Content({ view }: { readonly view: View }): VNode {
  switch (view.kind) {
    case "overview":
      return <Overview {...view} />;
    case "jobs":
      return <Jobs {...view} />;
    case "job":
      return <Job {...view} />;
    case "history":
      return <History {...view} />;
    case "deployments":
      return <Deployments {...view} />;
    case "task":
      return <Task {...view} />;
    case "nodes":
      return <Nodes {...view} />;
    case "node":
      return <Node {...view} />;
    case "domains":
      return <Domains {...view} />;
    case "requests":
      return <AccessLog />;
    case "logs":
      return <Logs {...view} />;
    case "events":
      return <Events {...view} />;
    case "storage":
      return <Storage {...view} />;
    case "what-if":
      return <WhatIf {...view} />;
    case "fault":
      return (
        <>
          <h1>{view.fault.message}</h1>
          <p>
            <Prose text={view.fault.hint} />
          </p>
        </>
      );
  }
}
