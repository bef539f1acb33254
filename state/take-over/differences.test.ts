import { expect, test } from "vitest";
import { idOf, serviceSpec } from "../../test/fixtures/cluster.ts";
import { MOUNT, named } from "../../test/fixtures/data-cluster.ts";
import { composeContainer, observed } from "../../test/fixtures/take-over.ts";
import type { ServiceSpec } from "../spec.ts";
import { type Observation, refuseDifferences } from "./differences.ts";

type Observed = Partial<Observation["containers"][number]>;
type Case = readonly [string, Partial<ServiceSpec>, Observed];

const { config: BARE, host: HOST } = observed();
const IMAGE = { ...BARE, environment: { V: "1" }, entrypoint: ["init"], command: ["run"] };
const NETWORK = { name: "j_default", addresses: [], aliases: [], subnets: ["172.18.0.0/16"] };
const BIND = { kind: "bind", source: "/srv/a", target: "/a", ...MOUNT } as const;
const MOUNTED = { source: "/srv/a", target: "/a", readOnly: false };
const OWNER = { external: false, version: 0, isFolder: false, uid: 0, gid: 0, mode: 0o444 };
const SECRET = { kind: "secret", name: "key", target: "/a", ...OWNER } as const;
const CHECKED = { ...BARE, check: ["CMD", "tool"] };
const UNHEALTHY = { config: CHECKED, image: CHECKED, failedCheck: "exit code 127" };
const TIMES = { intervalMs: null, timeoutMs: null, startPeriodMs: null, startIntervalMs: null };

function config(changes: Partial<typeof BARE>): Observed {
  return { config: { ...BARE, ...changes } };
}

function refusal(service: Partial<ServiceSpec>, container: Observed): string | undefined {
  const spec = { name: "j", services: [serviceSpec("db", { command: null, ...service })] };
  const project = { node: idOf("b"), volumes: [], containers: [composeContainer()] };
  const source = { folder: "/", composeFiles: [], envFiles: [] };
  const observation = { source, containers: [observed(container)] };
  const found = refuseDifferences(spec, project, observation, new Map([["key", "real"]]));
  return found ? `${found.message} ${found.hint}` : undefined;
}

test.each<Case>([
  ["the variable S", { environment: { S: "hidden1" } }, config({ environment: { S: "hidden2" } })],
  ["the variable S", {}, config({ environment: { S: "hidden" } })],
  ["the variable S", { environment: { S: "" } }, {}],
  ["`command`", { command: ["hidden"] }, {}],
  ["`command`", { entrypoint: ["init"] }, { config: IMAGE, image: IMAGE }],
  ["`entrypoint`", {}, config({ entrypoint: ["hidden"] })],
  ["`user`", {}, config({ user: "33" })],
  ["`working_dir`", { workingDir: "/app" }, {}],
  ["the label traefik.enable", {}, config({ labels: { "traefik.enable": "hidden" } })],
  ["`privileged`", {}, { host: { ...HOST, isPrivileged: true } }],
  ["`cap_add`", {}, { host: { ...HOST, capAdd: ["NET_ADMIN"] } }],
  ["`devices`", {}, { host: { ...HOST, devices: ["/dev/dri"] } }],
  ["`extra_hosts`", { options: { extraHosts: ["a:10.0.0.1"] } }, {}],
  ["the mount at /a", {}, { mounts: [{ ...MOUNTED, readOnly: true }] }],
  ["the mount at /a", { volumes: [BIND] }, {}],
  ["the mount at /a", { volumes: [BIND] }, { mounts: [{ ...MOUNTED, readOnly: true }] }],
  ["the mount at /a", { volumes: [BIND] }, { mounts: [{ ...MOUNTED, source: "/srv/b" }] }],
  ["the mount at /a", { files: [SECRET] }, { mounts: [{ ...MOUNTED, sha256: "other" }] }],
  ["the network proxy", {}, { networks: [NETWORK, { ...NETWORK, name: "proxy" }] }],
  ["the network host", { options: { networkMode: "host" } }, {}],
  ["the network j_default", {}, { networks: [{ ...NETWORK, addresses: ["172.18.0.9"] }] }],
  [
    "the network j_default",
    { networks: [{ name: "default", ipam: { pools: [{ subnet: "10.1.0.0/24" }] } }] },
    { networks: [NETWORK] },
  ],
  ["the alias sql", {}, { networks: [{ ...NETWORK, aliases: ["sql"] }] }],
  [
    "is unhealthy, so its task would get no requests. Its check ends with exit code 127",
    {},
    UNHEALTHY,
  ],
  ["j-db-1 keeps restarting", {}, { obstacle: "keeps restarting" }],
])("a take-over is refused for %s, and shows no value", (name, service, container) => {
  expect(refusal(service, container)).toContain(name);
  expect(refusal(service, container)).not.toContain("hidden");
});

test.each<Case>([
  ["the image's values", {}, { config: IMAGE, image: IMAGE }],
  ["the image's value in the file", { environment: { V: "1" } }, { config: IMAGE, image: IMAGE }],
  [
    "an entrypoint that drops the image's command",
    { entrypoint: ["sh"] },
    { config: { ...IMAGE, entrypoint: ["sh"], command: [] }, image: IMAGE },
  ],
  ["Compose's own labels", {}, config({ labels: { "com.docker.compose.oneoff": "False" } })],
  [
    "another spelling",
    { options: { capAdd: ["net_admin"] }, volumes: [{ ...BIND, source: "/srv//a/" }] },
    { host: { ...HOST, capAdd: ["CAP_NET_ADMIN"] }, mounts: [{ ...MOUNTED, sha256: "any" }] },
  ],
  [
    "a relative path in another folder",
    { volumes: [{ ...BIND, source: "/home/a", relative: "a" }, named("db")] },
    { mounts: [MOUNTED, { source: "j_db", target: "/db", readOnly: false }] },
  ],
  ["the same secret", { files: [SECRET] }, { mounts: [{ ...MOUNTED, sha256: "real" }] }],
  ["a secret that Compose has copied in", { files: [SECRET] }, {}],
  ["a borrowed mount", { options: { volumesFrom: ["web"] } }, { mounts: [MOUNTED] }],
  ["a borrowed network", { options: { networkMode: "container:vpn" } }, { networks: [] }],
  ["a subnet that the engine has chosen", {}, { networks: [NETWORK] }],
  ["a mended check", { health: { test: ["NONE"], retries: null, ...TIMES } }, UNHEALTHY],
])("a take-over accepts %s", (_, service, container) => {
  expect(refusal(service, container)).toBeUndefined();
});
