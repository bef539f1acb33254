import { expect, test } from "vitest";
import { MemoryNode } from "../../../test/fixtures/api-server.ts";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { answerOf, peersOf } from "../../../test/fixtures/peers.ts";
import { ImageResolver } from "./resolver.ts";
import { imageSurvey } from "./survey.ts";

test("a request asks each node once about each image, however many services use it", async () => {
  const { world, a } = NodeWorld.founded();
  const others = [world.join("b", a), world.join("c", a)];
  world.pass(30_000);
  const local = new MemoryNode(world, a);
  const asked: string[] = [];
  const peers = peersOf(a.id, local, (to, request) => {
    asked.push(`${to} ${JSON.parse(Buffer.from(request).toString()).question.image}`);
    return answerOf({ tagged: null, pinned: null });
  });
  const resolver = new ImageResolver({
    local,
    job: () => Promise.resolve(undefined),
    network: { isConnected: () => false },
    engines: {},
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: imageSurvey(peers, local, {}).copies,
    artifacts: { find: async () => ({ held: [], blobs: [] }) },
  });
  const services = Array.from({ length: 40 }, (_, i) =>
    serviceSpec(`s${i}`, { image: `app:${i % 2}` }),
  );
  const { spec } = jobPut("j", ...services);
  const once = others.flatMap(({ id }) => [`${id} app:0`, `${id} app:1`]).toSorted();
  // A later request asks again, because a node may have built the image meanwhile.
  for (let request = 0; request < 2; request++) {
    await resolver.resolve(spec, 60_000);
    expect(asked.splice(0).toSorted()).toEqual(once);
  }
});
