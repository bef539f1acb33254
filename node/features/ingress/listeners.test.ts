import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import { overlayShop } from "../../../test/fixtures/overlay-shop.ts";
import { Listeners } from "./listeners.ts";

test("a task is asked until it has opened the port of its route, and its last answer stays", async () => {
  const cluster = overlayShop();
  cluster.put("site", serviceSpec("web", { routes: [{ domain: "a.test", path: "/", port: 80 }] }));
  cluster.settle();
  const web = present(cluster.state.jobs.get("site")?.spec.services[0], "it was submitted");
  const answers = [null, [81], null, [80], [82]];
  const listeners = new Listeners((tasks) =>
    Promise.resolve(
      tasks.map(({ id, service }) => ({ task: id, service, ports: answers.shift() ?? null })),
    ),
  );
  for (const ports of [null, [81], [81], [80], [80]]) {
    await listeners.refresh(cluster.state);
    expect(listeners.of(web)).toEqual(ports);
  }
});
