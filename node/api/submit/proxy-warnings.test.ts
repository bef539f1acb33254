import { expect, test } from "vitest";
import { nodeView } from "../../../test/fixtures/views.ts";
import { proxyWarnings } from "./proxy-warnings.ts";
import { submissionOf } from "./submission.ts";

const SOCKET = "volumes: ['/var/run/docker.sock:/tmp/docker.sock:ro']";
const MANAGER = "deploy: {placement: {constraints: [node.role == manager]}}";
const TRAEFIK = `image: 'traefik:v3', ${SOCKET}`;
const NO_SWARM = /asks for the services of a Swarm.*orch\.docker-api: swarm/;
const ONE_NODE = /only the containers of its own node.*docs\/guides\/network\.md/;

async function warningsOf(edge: string, engines: number): Promise<readonly string[]> {
  const compose = `services: {edge: {${edge}}, sock: {image: a/docker-socket-proxy, ${SOCKET}}}`;
  const body = Array.from({ length: engines }, (_, i) =>
    nodeView({ engineId: `e${i}`, driver: "docker" }),
  );
  const { spec } = submissionOf("a", { compose });
  const warnings = await proxyWarnings(spec, {
    read: () => Promise.resolve({ body, headers: {} }),
  });
  return warnings.map(({ message, hint }) => `${message} ${hint}`);
}

test.each([
  [`${TRAEFIK}, command: --providers.swarm=true`, 1, NO_SWARM],
  [`${TRAEFIK}, command: --providers.docker --providers.docker.swarmMode`, 1, NO_SWARM],
  [`${TRAEFIK}, environment: {TRAEFIK_PROVIDERS_SWARM: 'true'}`, 1, NO_SWARM],
  ["image: own, command: '--providers.swarm.endpoint=tcp://sock:2375'", 1, /Swarm.* of sock/],
  [`${TRAEFIK}, command: --providers.docker=true`, 3, ONE_NODE],
  [`${TRAEFIK}, command: --providers.docker --providers.docker.swarmMode=false`, 3, ONE_NODE],
  [`${TRAEFIK}, command: --providers.docker.exposedByDefault=false, ${MANAGER}`, 3, ONE_NODE],
  [TRAEFIK, 3, ONE_NODE],
  [`image: 'nginxproxy/nginx-proxy:1', ${SOCKET}`, 2, ONE_NODE],
  [`image: lucaslorentz/caddy-docker-proxy, ${SOCKET}`, 2, ONE_NODE],
  [
    "image: a, command: '--providers.http.endpoint=http://orch.internal:7355/traefik'",
    1,
    /orch\.proxy/,
  ],
])("a proxy with %s on %i engines gets a warning", async (edge, engines, expected) => {
  expect(await warningsOf(edge, engines)).toEqual([expect.stringMatching(expected)]);
});

test.each([
  [`${TRAEFIK}, command: --providers.docker`, 1],
  [`${TRAEFIK}, command: --providers.swarm, ${MANAGER}`, 3],
  [`${TRAEFIK}, ${MANAGER}`, 3],
  [`${TRAEFIK}, command: --providers.docker=false --providers.file.directory=/a`, 3],
  [`${TRAEFIK}, deploy: {labels: {orch.docker-api: engine}}`, 3],
  ["image: traefik", 3],
  [`image: containrrr/watchtower, ${SOCKET}`, 3],
])("a service with %s on %i engines gets none", async (edge, engines) => {
  expect(await warningsOf(edge, engines)).toEqual([]);
});
