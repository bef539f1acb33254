import { describe, expect, test } from "vitest";
import { jobPut, serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { dockerRequest as send } from "../../../../test/fixtures/docker-api.ts";
import { BACKUP_KEY } from "../../../../test/fixtures/secrets.ts";
import { seal } from "../../../../runtime/local/sealing.ts";

const STACK = { "com.docker.stack.namespace": "shop" };
const SPEC = { Name: "shop_db", Labels: STACK, Data: btoa("hunter2") };

describe.each(["config", "secret"] as const)("a %s", (kind) => {
  const create = `POST /${kind}s/create`;

  /** Runs the job `shop`. The file comes with the job unless it is `external`. */
  async function shop(external: boolean, cluster = new TestCluster()): Promise<TestCluster> {
    cluster.admit("a");
    if (external) await send(cluster, create, SPEC);
    const name = external ? "shop_db" : "db";
    const files = [
      {
        kind,
        external,
        name,
        version: 0,
        target: "/db",
        uid: 0,
        gid: 0,
        mode: 0o444,
        isFolder: false,
      },
    ];
    const plain = Buffer.from("hunter2");
    const data =
      kind === "secret" ? seal(BACKUP_KEY, "shop/db", plain) : plain.toString("base64url");
    const put = jobPut("shop", serviceSpec("web", { files }), serviceSpec("api", { files }));
    cluster.apply({ ...put, contents: external ? [] : [{ kind, name, data }] });
    cluster.settle();
    return cluster;
  }

  test("is created once by two clients, and only a config can be read", async () => {
    const cluster = new TestCluster();
    const lower = { name: SPEC.Name, data: SPEC.Data, labels: STACK, Driver: null, Other: 1 };
    const [first, second] = await Promise.all(
      [lower, SPEC].map((spec) => send(cluster, create, spec)),
    );
    expect([first?.status, second?.status]).toEqual([201, 409]);
    const { body } = await send(cluster, `GET /${kind}s/${first?.body.ID}`);
    expect(body.Spec).toEqual({ ...SPEC, Data: kind === "config" ? SPEC.Data : undefined });
    expect(JSON.stringify(cluster.log).includes(SPEC.Data.slice(0, 8))).toBe(kind === "config");
  });

  test.each([
    [{ Name: "x".repeat(64) }, 201],
    [{ Name: "x".repeat(65) }, 400],
    [{ Name: "registry:docker.io" }, 400],
    [{ Data: "" }, 400],
    [{ Data: "not base64!!" }, 400],
    [{ Labels: 7 }, 400],
    [{ Templating: { Name: "golang" } }, 501],
  ])("with %j gets the status %i", async (changes, status) => {
    expect(await send(new TestCluster(), create, { ...SPEC, ...changes })).toMatchObject({
      status,
    });
  });

  test.each([true, false])("(external: %s) changes only its labels", async (external) => {
    const cluster = await shop(external);
    const { ID, Version } = (await send(cluster, `GET /${kind}s/shop_db`)).body;
    const statuses = [];
    for (const changes of [{}, { Data: "eA==" }, { Name: "x" }, { Labels: { a: "b" } }, {}]) {
      const line = `POST /${kind}s/${ID}/update?version=${Version.Index}`;
      statuses.push((await send(cluster, line, { ...SPEC, ...changes })).status);
    }
    expect(statuses).toEqual([200, 400, 400, 200, 500]);
    const listed = await send(cluster, `GET /${kind}s?filters={"label":["a=b"]}`);
    expect(listed.body).toMatchObject([{ ID }]);
    expect([...cluster.state[`${kind}s`].values()]).toMatchObject([{ version: 1 }]);
  });

  test.each([true, false])(
    "(external: %s) can be removed while its tasks stop",
    async (external) => {
      const cluster = await shop(external);
      const remove = `DELETE /${kind}s/${(await send(cluster, `GET /${kind}s/shop_db`)).body.ID}`;
      expect((await send(cluster, remove)).body.message).toMatch(/services: shop_web, shop_api$/);
      for (const service of ["web", "api"])
        cluster.apply({ kind: "service-remove", job: "shop", service, createdVersion: 1 });
      expect(cluster.live("shop")).toHaveLength(2);
      expect((await send(cluster, remove)).status).toBe(204);
      expect((await send(cluster, create, SPEC)).status).toBe(201);
      cluster.settle();
      expect([...cluster.state[`${kind}s`].keys()]).toEqual(["shop_db"]);
    },
  );

  test.each([
    { fails: false, isMadeAgain: false, versions: [] },
    { fails: true, isMadeAgain: false, versions: [1] },
    { fails: false, isMadeAgain: true, versions: [1, 2] },
    { fails: true, isMadeAgain: true, versions: [1, 2] },
  ])(
    "can be removed during the update that drops it: %j",
    async ({ fails, isMadeAgain, versions }) => {
      const cluster = await shop(true);
      const { spec } = cluster.task("shop", "web", 1);
      const listed = async (): Promise<unknown[]> => (await send(cluster, `GET /${kind}s`)).body;
      const kept = (): readonly number[] =>
        [...cluster.state[`${kind}s`].values()]
          .flatMap((each) => each.older.concat(each))
          .map(({ version }) => version);
      const { ID } = (await send(cluster, `GET /${kind}s/shop_db`)).body;
      cluster.put("shop", serviceSpec("web"));
      cluster.pass();
      expect((await send(cluster, `DELETE /${kind}s/shop_db`)).status).toBe(204);
      const files = spec.files.map((file) => ({ ...file, version: 0 }));
      const late = cluster.put("late", { ...spec, files });
      expect([await listed(), kept(), late.kind]).toEqual([[], [1], "refused"]);
      cluster.now += 1;
      if (isMadeAgain) await send(cluster, create, SPEC);
      for (const task of cluster.live("shop"))
        if (fails && task.version === 2) cluster.report(task, "failed", { exitCode: 1 });
      cluster.settle();
      expect(kept()).toEqual(versions);
      expect(await listed()).toHaveLength(Math.min(versions.length, 1));
      const events = cluster.events
        .flatMap(({ swarm = [] }) => swarm)
        .filter(({ id }) => id === ID);
      const back = fails && !isMadeAgain ? ["create"] : [];
      expect(events.map(({ action }) => action)).toEqual(["create", "remove", ...back]);
      // The next deploy gets the content that is listed now.
      cluster.put("shop", spec);
      expect(cluster.state.jobs.get("shop")?.spec.services[0]?.files[0]?.version).toBe(
        versions.at(-1),
      );
    },
  );

  test("is chosen by its id, if a job has brought one of the same name", async () => {
    const cluster = await shop(false, await shop(true));
    const [shared, own] = (await send(cluster, `GET /${kind}s`)).body;
    const external = [];
    for (const { ID } of [own, shared]) {
      const { Spec, Version } = (await send(cluster, "GET /services/shop_web")).body;
      const spec = JSON.parse(JSON.stringify(Spec).replace(own.ID, ID));
      await send(cluster, `POST /services/shop_web/update?version=${Version.Index}`, spec);
      external.push(cluster.state.jobs.get("shop")?.spec.services[0]?.files[0]?.external);
    }
    expect(external).toEqual([false, true]);
  });

  test("never has the name of another", async () => {
    expect((await send(await shop(false), create, SPEC)).status).toBe(409);
    const { body } = await send(await shop(false, await shop(true)), `GET /${kind}s`);
    expect(body).toMatchObject([{ Spec: { Name: "shop_db" } }, { Spec: { Name: "shop/db" } }]);
  });
});
