import { expect, test } from "vitest";
import { nodeId } from "../../../state/ids.ts";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import { artifactOrders } from "./orders.ts";

const unused = () => expect.unreachable();

test("the manager gives up an order for its own engine if that hangs", async () => {
  const node = nodeId("a");
  const carryOut = artifactOrders(
    { self: node, stream: () => unused },
    { take: unused, store: { remove: unused } },
    () => Promise.withResolvers<void>().promise,
    1,
  );
  const service = serviceSpec("s");
  const done = carryOut({ kind: "export", node, key: "k", architecture: "x64", service });
  await expect(done).rejects.toThrow("has not ended in time");
});
