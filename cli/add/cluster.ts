import type { ClusterView } from "../../contract/cluster.ts";
import type { IngressView } from "../../contract/ingress.ts";
import type { NodeView, TokenView } from "../../contract/nodes.ts";
import { runProgram } from "../../io/programs.ts";
import { parseAnswer } from "../boundary.ts";
import type { Client } from "../client/client.ts";
import { destinationArguments, type SshTarget } from "../ssh/target.ts";

/** Labels and a datacenter, as the API takes them. */
export interface Placement {
  readonly labels: Readonly<Record<string, string>>;
  readonly datacenter: string | null;
}

/** The user's way to the cluster, which a worker cannot be. Each method throws OrchError. */
interface Admin {
  nodes(): Promise<readonly NodeView[]>;
  label(node: string, placement: Placement): Promise<unknown>;
}

/** What a machine must know to join a cluster. */
export interface Cluster {
  readonly id: string;
  /** The token for new machines. */
  readonly token: string;
  /** The token for a machine that has a node already, and so may be a worker. */
  readonly safeToken: string;
  readonly admin: Admin;
  readonly nodes: readonly NodeView[];
  readonly ingress: IngressView | null;
  /** The names or addresses at which this computer's ssh finds members. */
  readonly sshHosts: readonly string[];
}

/** A member on which commands can be run. */
interface Member {
  ask(...words: readonly string[]): Promise<string>;
}

/** What the command knows before it asks. */
interface Errand {
  readonly known: readonly SshTarget[];
  readonly isForWorkers: boolean;
}

const MAX_SSH_HOSTS = 5;
const SSH_SETTINGS_MS = 5_000;

/** Asks through the API. Each later question opens a client of its own. Throws OrchError. */
export function askCluster(open: () => Client, errand: Errand): Promise<Cluster> {
  const using = async <Answer>(ask: (client: Client) => Promise<Answer>): Promise<Answer> => {
    const client = open();
    try {
      return await ask(client);
    } finally {
      await client.close();
    }
  };
  const admin: Admin = {
    nodes: () => using((client) => client.get("/v1/nodes")),
    label: (node, placement) =>
      using((client) => client.write("POST /v1/nodes/{id}/labels", { id: node, body: placement })),
  };
  return using(async (client) => {
    const { id } = await client.get("/v1/cluster");
    const nodes = await client.get("/v1/nodes");
    const tokens = await tokensFor(errand, nodes, (isForWorkers) =>
      client.get(`/v1/nodes/token${isForWorkers ? "/worker" : ""}`),
    );
    const ingress = await ingressOf(client.get("/v1/ingress"));
    return { id, ...tokens, admin, nodes, ingress, sshHosts: await hostsOf(errand.known) };
  });
}

/** Asks as root on a member, which also works if sudo needs a password. Throws OrchError. */
export async function askMember(member: Member, errand: Errand): Promise<Cluster> {
  const admin: Admin = {
    nodes: () => member.ask("node", "ls").then(parseAnswer<readonly NodeView[]>),
    label: (node, { labels, datacenter }) => {
      const words = Object.entries(labels).map((pair) => pair.join("="));
      if (datacenter !== null) words.push(`--datacenter=${datacenter}`);
      return member.ask("node", "label", node, ...words);
    },
  };
  const { id } = parseAnswer<ClusterView>(await member.ask("cluster", "status"));
  const nodes = await admin.nodes();
  const tokens = await tokensFor(errand, nodes, (isForWorkers) =>
    member.ask("node", "token", ...(isForWorkers ? ["--worker"] : [])).then(parseAnswer<TokenView>),
  );
  const ingress = await ingressOf(member.ask("ingress", "status").then(parseAnswer<IngressView>));
  return { id, ...tokens, admin, nodes, ingress, sshHosts: await hostsOf(errand.known) };
}

/** A command that adds workers never has the token for full members. */
async function tokensFor(
  { isForWorkers }: Errand,
  nodes: readonly NodeView[],
  ask: (isForWorkers: boolean) => Promise<TokenView>,
): Promise<Pick<Cluster, "token" | "safeToken">> {
  const { token } = await ask(isForWorkers);
  const isSafe = isForWorkers || nodes.every(({ worker }) => worker === undefined);
  return { token, safeToken: isSafe ? token : (await ask(true)).token };
}

/** A machine can join without the answer, so no failure counts. */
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
