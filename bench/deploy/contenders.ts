import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import type { Machines } from "../../test/fixtures/machines.ts";
import { SHOP } from "../../test/fixtures/shop/images.ts";
import { formSwarm } from "../idle/contenders.ts";
import { REGISTRY_PORT } from "./site.ts";

/** One on each server. Otherwise Swarm may move a task to a server that lacks the base. */
export const REPLICAS = 3;
export const PORT = 8000;

export interface Contender {
  readonly name: string;
  /** The command `orch` that the machines have. */
  readonly orch: string;
  start(machines: Machines): Promise<void>;
  /** What the user types, and the Compose file that it reads from stdin. */
  deploy(machines: Machines, version: number): { script: string; compose: object };
}

/**
 * The shop's service `web` alone, because Swarm would not wait for the migration as orch does.
 * Swarm's routing mesh needs IPVS, so both publish on the host, and stop the old task first.
 */
function web(): object {
  const shop = parse(readFileSync(join(SHOP, "compose.yaml"), "utf8"), { merge: true });
  const { command, healthcheck } = shop.services.web;
  const update = { parallelism: 1, order: "stop-first", monitor: "5s" };
  const ports = [{ target: PORT, published: PORT, mode: "host" }];
  return { command, healthcheck, ports, deploy: { replicas: REPLICAS, update_config: update } };
}

/** The command that makes the shop's Dockerfile take its base from the registry. */
function baseFrom(host: string): string {
  return `sed -i '1c FROM ${host}:${REGISTRY_PORT}/base' app/Dockerfile`;
}

export function orchFrom(orch: string, name: string, isSlow: boolean): Contender {
  return {
    name,
    orch,
    start: (machines) => machines.form(3, orch),
    deploy: (machines) => ({
      script: isSlow
        ? `cat >compose.yaml; ${baseFrom(machines.at(1).host)}; orch --host ssh://server run --build-on m1`
        : "cat >compose.yaml; orch --host ssh://server run",
      compose: { name: "shop", services: { web: { ...web(), build: "app" } } },
    }),
  };
}

/** Its registry runs on the first server, without TLS or a login. */
export function swarm(orch: string, isSlow: boolean): Contender {
  return {
    name: "Swarm",
    orch,
    start: formSwarm,
    deploy(machines, version) {
      const on = (host: string): string => `${host}:${REGISTRY_PORT}/shop:${version}`;
      return {
        script: `cat >compose.yaml
          ${isSlow ? baseFrom("127.0.0.1") : ""}
          BUILDX_NO_DEFAULT_ATTESTATIONS=1 docker build -t ${on("127.0.0.1")} app
          docker push ${on("127.0.0.1")}
          docker -H ssh://server stack deploy --detach=false -c compose.yaml shop`,
        compose: {
          services: { web: { ...web(), image: on(machines.at(1).host) } },
          networks: { default: { name: "bridge", external: true } },
        },
      };
    },
  };
}
