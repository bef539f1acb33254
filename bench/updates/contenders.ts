import { present } from "../../lib/assert.ts";
import type { JobView } from "../../contract/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { Machine } from "../../test/fixtures/machine.ts";
import { IMAGE } from "../../test/fixtures/machine-image.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { NGINX } from "../network/image.ts";

export const REPLICAS = 3;
export const PORT = 8080;

export interface Version {
  readonly number: number;
  /** A broken version answers requests, and dies after three seconds. */
  readonly isBroken: boolean;
  readonly monitor: string;
}

/** An orchestrator with three managers, which runs the service `bench.web`. */
export interface Contender {
  readonly name: string;
  start(): Promise<void>;
  /** Returns without waiting for the tasks. */
  submit(from: Machine, version: Version): Promise<void>;
  /** How the last update has ended. Null while it runs. */
  outcome(from: Machine): Promise<string | null>;
  leader(): Promise<Machine>;
  /** Kills only the manager's process, with SIGKILL. */
  kill(machine: Machine): Promise<void>;
  revive(machine: Machine): Promise<void>;
}

function composeFile({ number, isBroken, monitor }: Version, mode: "ingress" | "host"): object {
  const web = {
    image: IMAGE,
    command: ["sh", "-c", isBroken ? `${NGINX} & sleep 3; exit 1` : `exec ${NGINX}`],
    environment: { VERSION: String(number) },
    // As in the official image: with this signal, nginx completes its requests.
    stop_signal: "SIGQUIT",
    ports: [{ target: 80, published: PORT, mode }],
    deploy: { replicas: REPLICAS, update_config: { monitor, failure_action: "rollback" } },
    ...(mode === "ingress" && { pull_policy: "never" }),
  };
  return { version: "3.8", services: { web } };
}

async function find(
  machines: Machines,
  fits: (machine: Machine) => Promise<boolean>,
): Promise<Machine> {
  const answers = await Promise.all(machines.all.map(fits));
  return present(machines.all[answers.indexOf(true)], "there is a leader");
}

export function orch(machines: Machines): Contender {
  return {
    name: "orch",
    start: () => machines.form(3),
    submit: (from, version) => from.put("bench", composeFile(version, "ingress")),
    async outcome(from) {
      const rollout = (await from.get<JobView>("/v1/jobs/bench")).services[0]?.rollout;
      if (rollout === undefined || rollout.state === "running") return null;
      return rollout.state === "paused" ? "paused" : rollout.message;
    },
    leader: () =>
      find(machines, async (each) => (await each.get<LocalView>("/debug/raft")).role === "leader"),
    kill: (machine) => machine.end("node", "KILL"),
    revive: (machine) => machine.startNode("start"),
  };
}

const SWARM_OUTCOMES: Readonly<Record<string, string>> = {
  completed: "updated",
  rollback_completed: "rolled back",
  paused: "paused",
  rollback_paused: "paused",
};

export function swarm(machines: Machines): Contender {
  return {
    name: "Swarm, mode: host",
    async start() {
      const first = machines.at(1);
      await first.sh(`docker swarm init --advertise-addr ${first.host}`);
      const token = await first.sh("docker swarm join-token -q manager");
      for (const each of machines.all.slice(1))
        await each.sh(
          `docker swarm join --advertise-addr ${each.host} --token ${token} ${first.host}`,
        );
    },
    async submit(from, version) {
      // An overlay network of Swarm would need IPVS too.
      const networks = { default: { name: "bridge", external: true } };
      const file = JSON.stringify({ ...composeFile(version, "host"), networks });
      await from.sh("docker stack deploy --resolve-image never -c - bench", file);
    },
    async outcome(from) {
      const state = await from.sh("docker service inspect -f '{{.UpdateStatus.State}}' bench_web");
      return SWARM_OUTCOMES[state] ?? null;
    },
    leader: () =>
      find(
        machines,
        async (each) =>
          (await each.sh("docker node inspect -f '{{.ManagerStatus.Leader}}' self")) === "true",
      ),
    kill: (machine) => machine.end("engine", "KILL"),
    revive: (machine) => machine.startEngine(),
  };
}
