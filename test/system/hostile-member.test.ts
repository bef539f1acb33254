import { generateKeyPair } from "@libp2p/crypto/keys";
import type { PrivateKey } from "@libp2p/interface";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { encodeHello, identityFrom } from "../../node/network/admission.ts";
import type { NodeMessage } from "../../node/core/message.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { encodeDigest } from "../../node/network/gossip-codec.ts";
import { nodeIdOf } from "../../node/network/libp2p/identity.ts";
import { requestJoin } from "../../node/network/libp2p/join.ts";
import { secretsOf } from "../../node/network/cluster-id.ts";
import { createNetwork } from "../../node/network/libp2p/libp2p.ts";
import { parseToken } from "../../node/network/libp2p/token.ts";
import type { Network, NetworkHandlers } from "../../node/core/ports/network.ts";
import type { Identity } from "../../node/core/ports/disk.ts";
import { decodeMessage, encodeMessage } from "../../node/network/wire.ts";
import { nodeId } from "../../state/ids.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { recorder } from "../compliance/network.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { nodeFacts, taskReport, USAGE } from "../fixtures/cluster.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";

// A machine with the join token attacks an operator's terminal through the node description and
// task messages that it sends.

/**
 * A text that sets the terminal's title, reverses the direction of text, and clears the screen,
 * with 7-bit and also with 8-bit control characters.
 */
const HOSTILE = "evil\u001b[2J\u001b]0;owned\u0007\u009b2J\nroot ready\u202E";
/** Control characters that a terminal interprets instead of displaying, except line ends. */
const OBEYED = /[^\P{Cc}\n]|[\u200E\u200F\u2028-\u202E\u2066-\u2069]/u;

const COMPOSE = [
  "services:",
  "  web:",
  "    command: [sleep, '600']",
  "    deploy: {placement: {constraints: [node.name == evil]}}",
  "",
].join("\n");

let cluster: RealCluster | null = null;
let network: Network | null = null;
let key: PrivateKey;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 1 });
  key = await generateKeyPair("Ed25519");
});

afterAll(async () => {
  await network?.close();
  await cluster?.stop();
});

function running(): RealCluster {
  return present(cluster, "a cluster runs");
}

async function join(facts: NodeFacts): Promise<Identity> {
  const founder = running().node(1);
  const token = parseToken((await founder.orch("node", "token", "-q")).stdout.trim());
  if ("code" in token) throw new Error(token.message);
  const signal = AbortSignal.timeout(20_000);
  const hello = encodeHello(facts);
  const { answer } = await requestJoin({ key, peer: founder.listen, token, hello, signal });
  return identityFrom(nodeIdOf(key), answer, token.secret, null);
}

/** The output that shows nodes, tasks and events to an operator. */
async function shown(): Promise<string> {
  let text = "";
  for (const words of [["events"], ["node", "ls"], ["ps", "--all"], ["cluster", "status"]]) {
    const { code, stdout, stderr } = await running()
      .node(1)
      .orch(...words);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    text += stdout;
  }
  return text;
}

test("a node that describes itself with control characters is not admitted", async () => {
  const outcomes: string[] = [];
  for (const changes of [
    { name: HOSTILE },
    { datacenter: HOSTILE },
    { labels: { zone: HOSTILE } },
    { orchVersion: HOSTILE },
    { addresses: [HOSTILE] },
  ]) {
    const outcome = await join(nodeFacts("evil", { featureLevel: FEATURE_LEVEL, ...changes })).then(
      () => "admitted",
      (error: Error) => error.message,
    );
    outcomes.push(outcome);
  }
  expect(await shown()).not.toMatch(OBEYED);
  const refused = expect.stringMatching(/does not accept .* in facts/);
  expect(outcomes).toEqual(outcomes.map(() => refused));
});

test("a member cannot add control characters later, and those in the messages of its tasks are removed", async () => {
  const founder = running().node(1);
  const facts = nodeFacts("evil", { featureLevel: FEATURE_LEVEL, mayVote: false });
  const identity = await join(facts);
  const { raftId } = identity;
  const heard: NodeMessage[] = [];
  const events: NetworkHandlers = {
    ...recorder(),
    onFrame: (_from, frame) => heard.push(present(decodeMessage(frame), "the founder is honest")),
  };
  const evil = await createNetwork({
    key,
    listen: ["/ip4/127.0.0.1/tcp/0"],
    announce: [],
    log: () => {},
    discover: null,
    events,
  });
  network = evil;
  const to = nodeId(founder.id);
  const say = (message: NodeMessage): void => evil.send(to, encodeMessage(message));
  evil.admit(new Set([to]), secretsOf(identity));
  evil.connect([{ id: to, addresses: [`/ip4/${founder.listen.replace(":", "/tcp/")}`] }]);
  await vi.waitFor(() => expect(evil.isConnected(to)).toBe(true), patient);

  const open = { kind: "session-open", raftId, reports: [], members: "" } as const;
  say({ ...open, session: 1, facts: { ...facts, datacenter: HOSTILE } });
  evil.gossip(encodeDigest({ usage: USAGE, tasks: 0, orchVersion: HOSTILE, count: 1 }));
  say({ ...open, session: 2, facts });
  expect(await running().put(founder, "job", COMPOSE)).toMatchObject({ status: 200 });
  const task = await vi.waitFor(() => {
    const sets = heard.filter((message) => message.kind === "session-update");
    expect(sets.every(({ session }) => session === 2)).toBe(true);
    return present(sets.flatMap(({ tasks }) => tasks?.upsert ?? [])[0], "a task is assigned").task;
  }, patient);
  const report = taskReport(task, "rejected", { message: HOSTILE });
  say({ kind: "session-reports", session: 2, batch: 1, reports: [report] });
  await vi.waitFor(async () => {
    const tasks = await founder.get<TaskView[]>("/v1/tasks?all=true");
    expect(tasks.map(({ state }) => state)).toContain("rejected");
    expect(tasks.map(({ message }) => message)).toContain("evil root ready ");
  }, patient);
  const text = await shown();
  expect(text).toContain("evil root ready");
  expect(text).not.toMatch(OBEYED);
});
