import { expect, onTestFinished, test } from "vitest";
import type { NodeView } from "../../contract/nodes.ts";
import { connect } from "../../runtime/docker/client.ts";
import { startPrivateEngine } from "../fixtures/docker-engine.ts";
import { newestDockerFolder } from "../needs/newer.ts";
import { IMAGE, runStack, served, slowly, startNode, succeeds } from "./stack.ts";

const { PATH = "" } = process.env;

test.each([true, false])(
  "tasks and data survive an upgrade of their engine (live-restore: %s)",
  async (isLive) => {
    process.env["PATH"] = PATH;
    const engine = await startPrivateEngine();
    onTestFinished(() => engine.destroy());
    await engine.shutDown();
    await engine.restart(isLive);
    await engine.importBusybox(IMAGE);
    const client = connect(engine.address);
    const { Version: oldVersion } = await client.version();
    const cluster = await startNode(engine.host);
    onTestFinished(() => cluster.stop());
    await runStack(cluster, "sesame");
    const before = await served(cluster, "sesame");
    await succeeds(cluster, "exec", "shop.db", "sh", "-c", "echo kept >/data/row");

    await engine.shutDown();
    const node = (): Promise<NodeView> => cluster.node(1).get("/v1/nodes/n1");
    await expect.poll(node, slowly).toMatchObject({ driver: "" });
    process.env["PATH"] = `${newestDockerFolder()}:${PATH}`;
    await engine.restart(isLive);
    expect((await client.version()).Version).not.toBe(oldVersion);

    const after = await served(cluster, "sesame");
    expect(after.map(({ id }) => id)).toEqual(before.map(({ id }) => id));
    // A restarted container may answer before its report has arrived.
    const areFirst = async (): Promise<boolean[]> =>
      (await served(cluster, "sesame")).map(({ attempts }) => attempts === 1);
    await expect.poll(areFirst, slowly).toEqual([isLive, isLive]);
    expect(await succeeds(cluster, "logs", "shop.db")).toContain("db is up");
    // A new container of the new engine must find the old network and the old volume.
    await runStack(cluster, "changed");
    const words = ["exec", "shop.web", "busybox", "wget", "-qO-", "http://db/row", "http://db/"];
    expect(await succeeds(cluster, ...words)).toBe("kept\nchanged");
  },
  300_000,
);
