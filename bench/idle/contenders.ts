import { IMAGE } from "../../test/fixtures/machine-image.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { NGINX } from "../network/image.ts";

/** An orchestrator with three managers. */
export interface Contender {
  readonly name: string;
  /** Forms the cluster, and submits three replicas of nginx. It does not wait for them. */
  start(machines: Machines): Promise<void>;
}

function composeFile(mode: "ingress" | "host"): object {
  const web = {
    image: IMAGE,
    command: NGINX,
    ports: [{ target: 80, published: 8080, mode }],
    deploy: { replicas: 3 },
    ...(mode === "ingress" && { pull_policy: "never" }),
  };
  return { version: "3.8", services: { web } };
}

export function orch(launcher: string, name = "orch"): Contender {
  return {
    name,
    async start(machines) {
      await machines.form(3, launcher);
      await machines.at(1).put("bench", composeFile("ingress"));
    },
  };
}

export async function formSwarm(machines: Machines): Promise<void> {
  const first = machines.at(1);
  await first.sh(`docker swarm init --advertise-addr ${first.host}`);
  const token = await first.sh("docker swarm join-token -q manager");
  const join = `docker swarm join --token ${token} ${first.host} --advertise-addr`;
  for (const each of machines.all.slice(1)) await each.sh(`${join} ${each.host}`);
}

/** Swarm's routing mesh and overlay would need IPVS, which not every kernel has. */
export const SWARM: Contender = {
  name: "Swarm, mode: host",
  async start(machines) {
    await formSwarm(machines);
    const networks = { default: { name: "bridge", external: true } };
    const file = JSON.stringify({ ...composeFile("host"), networks });
    await machines.at(1).sh("docker stack deploy --resolve-image never -c - bench", file);
  },
};
