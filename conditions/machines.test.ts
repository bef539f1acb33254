import { expect, test } from "vitest";
import { idOf, serviceSpec } from "../test/fixtures/cluster.ts";
import { Scene } from "../test/fixtures/scenes.ts";
import { oomConditions } from "./machines.ts";

test.for([
  [false, "warning", "the machine had no memory left"],
  [true, "info", "it reached a memory limit"],
] as const)("a kill for lack of memory is named until its node forgets it: %s", (row) => {
  const [isAtLimit, severity, cause] = row;
  const scene = new Scene();
  scene.deploy(serviceSpec("web"));
  const oomKill = { program: "php", cgroup: "/system.slice/other.service", isAtLimit };
  const shown = (facts: { oomKill: typeof oomKill | undefined }) => {
    scene.a.deliver({ kind: "new-facts", facts });
    scene.world.pass(3_000);
    return scene.conditions().filter(({ code }) => code === "out-of-memory");
  };
  expect(shown({ oomKill })).toMatchObject([
    { severity, cause: expect.stringContaining(`"php" of ${oomKill.cgroup}, because ${cause}`) },
  ]);
  expect(shown({ oomKill: undefined })).toEqual([]);
});

test("a kill in a container names its task", () => {
  const scene = new Scene();
  scene.deploy(serviceSpec("db"), serviceSpec("web"));
  const tasks = scene.tasks.map((task) =>
    Object.assign({}, task, { containerId: `0${task.service}0` }),
  );
  const kill = { program: "php", cgroup: "/system.slice/docker-0web0.scope", isAtLimit: false };
  expect(oomConditions("a", kill, tasks)[0]?.cause).toContain('"php" of j.web.1,');
});

test.for([
  ["cordoned", "uncordon"],
  ["draining", "undrain"],
] as const)("a node that is %s is opened with %s", ([availability, verb]) => {
  const scene = new Scene();
  scene.write({ kind: "node-availability", node: idOf("a"), availability });
  const closed = scene.conditions().find(({ code }) => code === "node-closed");
  expect(closed?.remedy?.arguments).toEqual(["node", verb, "a"]);
});
