import type { ClusterView } from "../../contract/cluster.ts";
import type { IngressView } from "../../contract/ingress.ts";
import type { NodeView, TokenView } from "../../contract/nodes.ts";
import { runProgram } from "../../io/programs.ts";
import { parseAnswer } from "../boundary.ts";
import type { Client } from "../client/client.ts";
import { destinationArguments, type SshTarget } from "../ssh/target.ts";

/** What a machine must know to join a cluster. */
export interface Cluster {
  readonly id: string;
  readonly token: string;
  readonly nodes: readonly NodeView[];
  readonly ingress: IngressView | null;
  /** The names or addresses at which this computer's ssh finds members. */
  readonly sshHosts: readonly string[];
}

/** A member on which commands can be run. */
interface Member {
  ask(...words: readonly string[]): Promise<string>;
}

const MAX_SSH_HOSTS = 5;
const SSH_SETTINGS_MS = 5_000;

/** Asks through the API. Throws OrchError. */
export async function askCluster(client: Client, known: readonly SshTarget[]): Promise<Cluster> {
  const { id } = await client.get<ClusterView>("/v1/cluster");
  const { token } = await client.get<TokenView>("/v1/nodes/token");
  const nodes = await client.get<readonly NodeView[]>("/v1/nodes");
  const ingress = await ingressOf(client.get<IngressView>("/v1/ingress"));
  return { id, token, nodes, ingress, sshHosts: await hostsOf(known) };
}

/** Asks as root on a member, which also works if sudo needs a password. Throws OrchError. */
export async function askMember(member: Member, known: readonly SshTarget[]): Promise<Cluster> {
  const { id } = parseAnswer<ClusterView>(await member.ask("cluster", "status"));
  const { token } = parseAnswer<TokenView>(await member.ask("node", "token"));
  const nodes = parseAnswer<readonly NodeView[]>(await member.ask("node", "ls"));
  const ingress = await ingressOf(member.ask("ingress", "status").then(parseAnswer<IngressView>));
  return { id, token, nodes, ingress, sshHosts: await hostsOf(known) };
}

/** Older clusters have no ingress. A machine can join without the answer, so no failure counts. */
function ingressOf(answer: Promise<IngressView>): Promise<IngressView | null> {
  return answer.catch(() => null);
}

function hostsOf(targets: readonly SshTarget[]): Promise<string[]> {
  return Promise.all(targets.slice(0, MAX_SSH_HOSTS).map(hostOf));
}

/** An alias of the user's ssh configuration means nothing to another machine. */
async function hostOf(target: SshTarget): Promise<string> {
  const words = ["-G", ...destinationArguments(target)];
  const { stdout } = await runProgram("ssh", words, { limitMs: SSH_SETTINGS_MS });
  return /^hostname (\S+)/m.exec(stdout)?.[1] ?? target.host;
}
