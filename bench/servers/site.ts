import { dirname } from "node:path";
import { outputOf } from "../../io/programs.ts";
import { IMAGE, imageScript } from "../../test/fixtures/machine-image.ts";
import { need } from "../../test/needs/need.ts";
import { refuse } from "../arguments.ts";
import { install } from "../installation.ts";
import { imageAdditions } from "../network/image.ts";
import { say } from "../runtime/machine.ts";

/* Servers behind ssh, which run both orch and Swarm. */

export interface Host {
  readonly address: string;
  readonly name: string;
  readonly sh: (script: string, input?: string) => Promise<string>;
}

export type Site = readonly [Host, Host, ...Host[]];

export interface Contender {
  readonly name: string;
  /** The name of its job or stack. */
  readonly job: string;
  readonly port: number;
  /** Returns when the tasks run. */
  deploy(from: Host, services: object): Promise<unknown>;
  remove(from: Host): Promise<unknown>;
}

export const ORCH: Contender = {
  name: "orch",
  job: "bench-orch",
  port: 8080,
  deploy: (from, services) => from.sh("orch run --name bench-orch -", JSON.stringify({ services })),
  remove: (from) => from.sh("orch down bench-orch"),
};

export function swarm(kind: "plain" | "encrypted"): Contender {
  const job = `bench-swarm-${kind}`;
  const networks = { default: kind === "plain" ? {} : { driver_opts: { encrypted: "" } } };
  const deploy = `docker stack deploy --detach=false --quiet --resolve-image never -c - ${job}`;
  return {
    name: `Swarm, ${kind}`,
    job,
    port: kind === "plain" ? 8081 : 8082,
    deploy: (from, services) => from.sh(deploy, JSON.stringify({ services, networks })),
    remove: (from) => from.sh(`docker stack rm --detach=false ${job}`),
  };
}

export async function reach(address: string): Promise<Host> {
  const sh = async (script: string, input = ""): Promise<string> =>
    (await outputOf("ssh", ["--", `root@${address}`, script], { input })).trim();
  return { address, name: await sh("hostname"), sh };
}

export async function setUp(site: Site): Promise<void> {
  need("busybox", "wrk");
  for (const { address, sh } of site)
    if ((await sh("command -v orch; docker info -f '{{.Swarm.LocalNodeState}}'")) !== "inactive")
      refuse(
        `${address} already has orch or a Swarm. If an earlier run has set it up, leave out setup.`,
      );
  const launcher = await install();
  const logins = site.map(({ address }) => `root@${address}`);
  // The user's own contexts stay as they are.
  const env = { PATH: process.env["PATH"], SSH_AUTH_SOCK: process.env["SSH_AUTH_SOCK"] };
  const script = `cd "$(mktemp -d -p ${dirname(launcher)}/..)"; export HOME=$PWD
    (${imageScript(`${imageAdditions(false)}\nadd wrk`)})
    for login; do ssh -- "$login" docker import - ${IMAGE} <image.tar; done
    rm -r image image.tar
    # Emulated servers are too slow for the checks of orch doctor.
    ${launcher} node add --force --new-cluster bench "$@"`;
  await outputOf("bash", ["-ec", script, "bash", ...logins], { env });
  const [first, ...others] = site;
  await first.sh(`docker swarm init --advertise-addr ${first.address}`);
  const token = await first.sh("docker swarm join-token -q manager");
  for (const { address, sh } of others)
    await sh(`docker swarm join --advertise-addr ${address} --token ${token} ${first.address}`);
  say(await first.sh("dockerd -v; uname -r; ip -br link show type wireguard"));
}
