import { expect, test } from "vitest";
import { parseDocument } from "../../../compose/job/parse.ts";
import { present } from "../../../lib/assert.ts";
import { idOf, jobPut, TestCluster } from "../../../test/fixtures/cluster.ts";
import { loadFolder } from "../../../test/fixtures/document.ts";
import type { Outcome } from "../../outcome.ts";
import type { JobSpec } from "../../spec.ts";
import { newMounts } from "../../tasks/volume.ts";

const TOP = "volumes: {db: , folder: {driver_opts: {type: none, o: bind, device: ./data}}}";

/** Reads a file with these services as if it were in `folder`. */
function read(services: string, folder = "/shop"): JobSpec {
  const { document } = loadFolder({ "compose.yaml": `services: {${services}}\n${TOP}` });
  const outcome = parseDocument(present(document, "it is YAML"), {
    file: "f",
    defaultName: "shop",
  });
  if (outcome.kind === "invalid") throw new Error(JSON.stringify(outcome.problems));
  return JSON.parse(JSON.stringify(outcome.spec).replaceAll('"/shop/', `"${folder}/`));
}

function web(volumes = "./data:/d", more = ""): string {
  return `web: {image: a, volumes: [${volumes}], ${more}}`;
}

class Shop extends TestCluster {
  constructor() {
    super();
    // The machines were copied from one image, so their engines have the same id.
    for (const name of ["a", "b", "c"])
      this.admitWith(name, {
        engineId: "copied",
        addresses: [`/dns/${name}/tcp/7400`],
      });
  }

  /** Submits the job on a node. Null means a machine without a node. */
  from(node: string | null, { services }: JobSpec): Outcome {
    this.now += 10_000;
    return this.apply({
      ...jobPut("shop", ...services),
      ...(node === null ? {} : { caller: idOf(node) }),
    });
  }

  nodes(): string {
    this.settle();
    return this.live("shop")
      .map(({ node }) => node?.slice(3) ?? "-")
      .join("");
  }

  /** The folders that the engine may create for the next task of a slot. */
  creates(slot: number): readonly string[] {
    const spec = present(this.state.jobs.get("shop")?.spec.services[0], "there is a service");
    return newMounts({ job: "shop", slot, spec }, (key) => this.state.volumes.get(key));
  }
}

test.each([
  ["./data:/d", "ccc"],
  ["./large:/d:ro", "ccc"],
  ["~/data:/d", "ccc"],
  ["{type: bind, source: data, target: /d}", "ccc"],
  ["folder:/d", "ccc"],
  ["db:/db, ./data:/d", "ccc"],
  ["{type: bind, source: data, target: /d, x-orch: {shared: true}}", "abc"],
  ["/shop/data:/d", "aaa"],
])("three replicas with %s that come from node c run on %s", (volumes, nodes) => {
  const shop = new Shop();
  shop.from("c", read(web(volumes, "scale: 3")));
  expect(shop.nodes()).toBe(nodes);
});

test("a service that shares a volume with it runs there too", () => {
  const shop = new Shop();
  shop.from("c", read(`api: {image: a, volumes: [db:/db]}, ${web("db:/db, ./data:/d")}`));
  expect(shop.nodes()).toBe("cc");
});

test.each([
  ["a", "/shop"],
  ["a", "/home/other/shop"],
  [null, "/laptop/shop"],
])("the same file from node %s in %s keeps the node and the folder", (node, folder) => {
  const shop = new Shop();
  shop.from("c", read(web()));
  shop.settle();
  expect(shop.from(node, read(web("./data/:/d"), folder))).toMatchObject({ changed: false });
  shop.from(node, read("renamed: {image: b, volumes: [./data:/other]}", folder));
  expect(shop.nodes()).toBe("c");
  expect(shop.task("shop", "renamed", 1).spec.volumes).toMatchObject([{ source: "/shop/data" }]);
});

test("a path in the job's home needs no submitter, and keeps the node that the scheduler chose", () => {
  const shop = new Shop();
  const home = "/var/lib/orch-data/shop";
  const onB = "scale: 2, deploy: {placement: {constraints: [node.hostname == b]}}";
  shop.from(null, read(web("./data:/d", onB), home));
  expect(shop.nodes()).toBe("bb");
  shop.from("a", read(web("./data:/d, ./more:/m", "scale: 3"), home));
  expect(shop.nodes()).toBe("bbb");
  const fresh = new Shop();
  fresh.from(null, read(web("./data:/d", "scale: 3"), home));
  expect(fresh.nodes()).toMatch(/^(.)\1\1$/);
  const conflict = { fault: { code: "conflict" } };
  expect(new Shop().from(null, read(web(), `${home}ping`))).toMatchObject(conflict);
});

test("the folder is created only at the first start, and not after the project has moved", () => {
  const shop = new Shop();
  shop.from("c", read(web()));
  expect([shop.creates(1), shop.creates(2)]).toEqual([["/d"], ["/d"]]);
  shop.settle();
  expect([shop.creates(1), shop.creates(2)]).toEqual([[], []]);
  expect(shop.from("c", read(web(), "/moved"))).toMatchObject({ changed: true });
  expect(shop.creates(1)).toEqual([]);
});

test.each([null, "a"])(
  "a new path from node %s is refused, because the service cannot run there",
  (node) => {
    const shop = new Shop();
    shop.from("c", read(web()));
    const more = read(web("./data:/d, ./more:/m"));
    expect(shop.from(node, more)).toMatchObject({ fault: { code: "conflict" } });
    expect(new Shop().from(null, more)).toMatchObject({ fault: { code: "conflict" } });
    expect(shop.state.volumes.size).toBe(1);
  },
);

test("neither a rejected task nor a lost node releases the service, but forgetting the path does", () => {
  const shop = new Shop();
  shop.from("c", read(web()));
  shop.pass();
  shop.report(shop.task("shop", "web", 1), "rejected");
  shop.now += 60_000;
  expect(shop.nodes()).toBe("c");
  shop.liveness("c", "down");
  expect(shop.nodes()).toBe("-");
  shop.apply({ kind: "volume-forget", volume: "shop:/shop/data", slot: null });
  expect(shop.nodes()).toBe("a");
});

test("a request that is repeated through another node has its first outcome", () => {
  const shop = new Shop();
  const put = jobPut("shop", ...read(web()).services);
  const [first, ...repeated] = [{ caller: idOf("b") }, { caller: idOf("c") }, {}].map((from) =>
    shop.apply({ ...put, ...from }, "key"),
  );
  expect(repeated).toEqual([first, first]);
  expect(shop.nodes()).toBe("b");
});

test("a service that is deployed alone does not get the folder of one that stays", () => {
  const shop = new Shop();
  const home = "/var/lib/orch-data/shop";
  shop.from(null, read(web(), `${home}/a`));
  const { services } = read("added: {image: a, volumes: [./data:/d]}", `${home}/b`);
  shop.apply({ ...jobPut("shop", ...services), only: ["added"] });
  expect(shop.state.jobs.get("shop")?.spec.services).toMatchObject([
    { volumes: [{ source: `${home}/a/data` }] },
    { volumes: [{ source: `${home}/b/data` }] },
  ]);
});

test("a service that is deployed alone from another node shares the folder of one that stays", () => {
  const shop = new Shop();
  shop.from("a", read(web()));
  const { services } = read(`${web()}, added: {image: a, volumes: [./data:/d]}`, "/elsewhere");
  shop.apply({ ...jobPut("shop", ...services), caller: idOf("b"), only: ["added"] });
  const shared = { volumes: [{ source: "/shop/data" }] };
  expect(shop.state.jobs.get("shop")?.spec.services).toMatchObject([shared, shared]);
});

test("a renamed service keeps its folder beside a service of an inactive profile", () => {
  const shop = new Shop();
  shop.from("c", read(`${web()}, tool: {image: t}`));
  const { services } = read("renamed: {image: a, volumes: [./data:/d]}", "/copy");
  shop.apply({ ...jobPut("shop", ...services), caller: idOf("a"), only: ["renamed", "web"] });
  expect(shop.state.jobs.get("shop")?.spec.services).toMatchObject([
    { name: "tool" },
    { name: "renamed", volumes: [{ source: "/shop/data" }] },
  ]);
});
