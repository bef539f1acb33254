import { expect, test } from "vitest";
import { jobPut, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { db, MOUNT, named } from "../../../test/fixtures/data-cluster.ts";
import type { CommandOf } from "../../command.ts";
import type { ImagePin, ResolvedImage } from "../../services/image.ts";
import type { ServiceSpec } from "../../spec.ts";

const sha = (letter: string) => `sha256:${letter.repeat(64)}`;
const OLD = { digest: sha("a"), id: null };
const NEW = { digest: sha("b"), id: null };
const IN_CONTAINERD = { digest: sha("b"), id: sha("b") };
const BUILT = { digest: null, id: sha("c"), content: sha("c") };
const DB = db({ image: "db" });
const PLAIN = serviceSpec("db", { image: "db" });

type Found = readonly [ResolvedImage["source"], ImagePin];
type Put = Partial<CommandOf<"job-put">>;

/** Submits the services, whose tags all stand for `found`, and returns the pins that they get. */
function put(cluster: TestCluster, services: ServiceSpec[], [source, pin]: Found, more: Put = {}) {
  const images = services.map(({ name }) => ({ service: name, source, pin }));
  expect(cluster.apply({ ...jobPut("j", ...services), images, ...more }).kind).toBe("done");
  return cluster.state.jobs.get("j")?.spec.services.map(({ imagePin }) => imagePin);
}

function running(services: ServiceSpec[], report: object = {}, more: Put = {}): TestCluster {
  const cluster = new TestCluster();
  cluster.admit("a");
  put(cluster, services, ["registry", OLD], more);
  cluster.pass();
  for (const task of cluster.live("j"))
    cluster.report(task, "running", { startedAtMs: cluster.now, ...report });
  return cluster;
}

test.each<[string, Partial<ServiceSpec>, Found, ImagePin]>([
  ["the registry has a newer one", {}, ["registry", NEW], OLD],
  ["the node has pulled a newer one", {}, ["engine", { ...NEW, id: sha("c") }], OLD],
  ["the containerd store has a newer one", {}, ["engine", IN_CONTAINERD], OLD],
  ["a variable changes", { environment: { A: "1" } }, ["registry", NEW], OLD],
  ["the file spells out the tag", { image: "db:latest" }, ["registry", NEW], OLD],
  ["the service is renamed", { name: "store" }, ["registry", NEW], OLD],
  ["the user says --pull", {}, ["engine", NEW], NEW],
  ["the user has built one", {}, ["engine", BUILT], BUILT],
  ["the file names another", { image: "db:17" }, ["registry", NEW], NEW],
  ["the file has a pull policy", { pull: { kind: "always" } }, ["registry", NEW], NEW],
])("the image of a service with data if %s", (_what, changes, found, pin) => {
  expect(put(running([DB]), [{ ...DB, ...changes }], found)).toEqual([pin]);
});

const bind = (source: string) => ({ kind: "bind", source, target: "/d", ...MOUNT }) as const;

test.each<[string, ServiceSpec["volumes"], object, ImagePin]>([
  ["a volume of its image", [], { hasVolumes: true, anonymous: ["/d"] }, OLD],
  ["a path", [bind("/srv/db")], {}, OLD],
  ["nothing", [], {}, NEW],
  ["a volume that it only reads", [Object.assign(named("db"), { readOnly: true })], {}, NEW],
  ["the engine's socket", [bind("/var/run/docker.sock")], {}, NEW],
])("the image of a service that mounts %s", (_what, volumes, report, pin) => {
  const services = [{ ...PLAIN, volumes }];
  expect(put(running(services, report), services, ["registry", NEW])).toEqual([pin]);
});

test("a service with the same image stays with the one that has the data", () => {
  const others = [serviceSpec("migrate", { image: "db" }), serviceSpec("web", { image: "web" })];
  const added = serviceSpec("dump", { image: "db" });
  const pins = put(running([DB, ...others]), [DB, ...others, added], ["registry", NEW]);
  expect(pins).toEqual([OLD, OLD, NEW, OLD]);
});

test.each([
  ["stays", OLD],
  ["is gone", NEW],
])("the image of a job that is removed and run again, if its data %s", (fate, pin) => {
  const cluster = running([DB]);
  cluster.apply({ kind: "job-remove", job: "j", force: true });
  for (const task of cluster.state.tasksOfJob("j")) cluster.report(task, "stopped");
  cluster.pass();
  expect(cluster.state.jobs.has("j")).toBe(false);
  const next = fate === "stays" ? DB : { ...DB, volumes: [named("other")] };
  expect(put(cluster, [next], ["registry", NEW])).toEqual([pin]);
});

test("a service that leaves the file and returns has the image that it had last", () => {
  const web = serviceSpec("web", { image: "web" });
  const cluster = running([DB, web]);
  for (const pin of [OLD, NEW]) {
    put(cluster, [DB, web], ["engine", pin]);
    put(cluster, [web], ["registry", OLD]);
    expect(put(cluster, [DB, web], ["registry", { digest: sha("d"), id: null }])?.[0]).toEqual(pin);
  }
});

test("a job of the Docker API follows its tag", () => {
  const swarm = { origin: { kind: "docker-api" } } as const;
  expect(put(running([DB], {}, swarm), [DB], ["registry", NEW], swarm)).toEqual([NEW]);
});

test("services with images of one name get their own again after their job was removed", () => {
  const services = [DB, serviceSpec("second", { image: "db", volumes: [named("other")] })];
  const cluster = running(services);
  put(cluster, services, ["engine", NEW], { only: ["second"] });
  cluster.apply({ kind: "job-remove", job: "j", force: true });
  for (const task of cluster.state.tasksOfJob("j")) cluster.report(task, "stopped");
  cluster.pass();
  expect(put(cluster, services, ["registry", NEW])).toEqual([OLD, NEW]);
});
