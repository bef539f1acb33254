import type { VNode } from "preact";
import { isCurrent, useLive } from "../live.ts";
import { Problem, RouteTable } from "../parts/routes.tsx";
import { Table } from "../parts/table.tsx";
import { Badge, Command, NodeLink, Prose, Section } from "../parts/text.tsx";
import { Requests } from "../parts/usage.tsx";
import type { ViewOf } from "./view.ts";

export function Domains({ routes, proxies, enable, fault }: ViewOf<"domains">): VNode {
  const isLive = useLive(isCurrent);
  if (isLive && routes === null && fault === null) return <h1 class="loading">Loading…</h1>;
  return (
    <>
      <h1>Domains</h1>
      {fault !== null && (
        <p class="notice warn">
          <Prose text={fault} />
        </p>
      )}
      {routes === null && fault === null && <p class="empty">The routes cannot be read now.</p>}
      {routes?.length === 0 && (
        <p class="empty">
          No service has a domain yet. To give one HTTPS, add{" "}
          <code>{"x-orch: {domain: shop.example.com}"}</code> to it in the Compose file, and run the
          file again.
        </p>
      )}
      {routes !== null && routes.length > 0 && (
        <>
          <RouteTable routes={routes} />
          <Requests routes={routes} hasSum />
        </>
      )}
      {proxies !== null && (
        <Section title="Proxies">
          {enable === null ? (
            <Table
              of="proxies"
              rows={proxies}
              keyOf={({ node }) => node}
              textOf={({ name, badge }) => `${name} ${badge.text}`}
              columns={{
                Node: ({ name }) => <NodeLink name={name} />,
                State: ({ badge }) => <Badge {...badge} />,
                HAProxy: ({ version }) => version,
                Message: ({ problem }) => problem && <Problem {...problem} />,
              }}
            />
          ) : (
            <p class="empty">
              The ingress is not enabled, so no node serves domains. Install HAProxy on the nodes,
              and run <Command command={enable} />. The first time, add <code>--agree-tos</code> for
              certificates from Let's Encrypt, or <code>--internal-ca</code> to try it out.
            </p>
          )}
        </Section>
      )}
    </>
  );
}
