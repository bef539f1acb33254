import { expect, test } from "vitest";
import { withSocketAt } from "../../state/services/docker-socket.ts";
import { dataMounts } from "../../state/tasks/volume.ts";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { problemsOf, webFile, webOf } from "../../test/fixtures/compose.ts";

const SOCKET = "volumes: ['/var/run/docker.sock:/s']";
const role = (text: string): string => `placement: {constraints: [node.role${text}]}`;

test.each([
  [SOCKET, "", undefined],
  [SOCKET, role(" == manager"), "swarm"],
  ["volumes: ['/run/docker.sock:/s:ro']", role("!=Worker"), "swarm"],
  ["volumes: ['/run/other/docker.sock:/s']", role("==manager"), undefined],
  ["", role(" == manager"), undefined],
  [SOCKET, "mode: global", "swarm"],
  [SOCKET, `mode: global, ${role(" == worker")}`, undefined],
  [SOCKET, `mode: global, ${role(" != manager")}`, undefined],
  [SOCKET, "mode: global, labels: [orch.docker-api=engine]", undefined],
  ["", "labels: [orch.docker-api=swarm]", "swarm"],
  ["x-orch: {docker_api: swarm}", "labels: [orch.docker-api=engine]", "swarm"],
  [`${SOCKET}\nx-orch: {docker_api: engine}`, role(" == manager"), undefined],
])("%s with {%s} gets the API %s, and may run on any node", (keys, deploy, expected) => {
  const service = webOf(`image: a\ndeploy: {${deploy}}\n${keys}`);
  expect(service.dockerApi).toBe(expected);
  expect(dataMounts("j", service)).toEqual([]);
});

test.each([
  "image: a\nx-orch: {docker_api: cluster}",
  "image: a\ndeploy: {labels: [orch.docker-api=no]}",
  "command: a\nx-orch: {docker_api: swarm}",
])("%s is refused", (keys) => {
  expect(problemsOf(webFile(keys))).toEqual([expect.stringMatching(/docker.api/)]);
});

test.each([
  [
    "/var/run:/host/run",
    [{ source: "/var/run" }, { source: "/relay", target: "/host/run/docker.sock" }],
  ],
  ["", [{ source: "/relay", target: "/var/run/docker.sock" }]],
  ["'/run/docker.sock:/s:ro', /a:/a", [{ source: "/relay", readOnly: true }, { source: "/a" }]],
  ["/run/user/1/docker.sock:/run/docker.sock", [{ source: "/relay", target: "/run/docker.sock" }]],
])("the node puts its socket into the mounts [%s]", (mounts, expected) => {
  const { volumes } = webOf(`image: a\nvolumes: [${mounts}]`);
  expect(withSocketAt(volumes, "/relay")).toMatchObject(expected);
});

test.each([
  ["/var/run:/var/run", role("==manager"), "swarm"],
  ["/run/:/host:ro", role("==manager"), "swarm"],
  ["/var/run:/var/run", "mode: global", undefined],
  ["/var/run:/var/run:rshared", "labels: [orch.docker-api=swarm]", undefined],
])("the folder %s with {%s} gets the API %s", (mount, deploy, expected) => {
  expect(webOf(`image: a\ndeploy: {${deploy}}\nvolumes: ['${mount}']`).dockerApi).toBe(expected);
});

test("one event says that a service gets the socket", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  for (const image of ["a", "b"]) {
    cluster.put("j", serviceSpec("proxy", { image, dockerApi: "swarm" }), serviceSpec("web"));
    cluster.pass();
  }
  const told = cluster.events.filter((event) => JSON.stringify(event).includes("Docker socket"));
  expect(told).toMatchObject([{ job: "j", service: "proxy" }]);
});
