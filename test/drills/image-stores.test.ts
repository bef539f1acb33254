import { beforeAll, expect, test } from "vitest";
import type { TaskView } from "../../contract/tasks.ts";
import type { Machine } from "../fixtures/machine.ts";
import { testMachines } from "../fixtures/test-machines.ts";

/* Images that no registry has, in a cluster with both of Docker's image stores. */

const machines = testMachines(2, ["installed", "newest-containerd"]);
const [classic, containerd] = [machines.at(1), machines.at(2)];
const WAIT = { timeout: 60_000 };

beforeAll(async () => {
  await machines.start();
  await machines.form(2);
});

/** Makes an image whose containers have the label `build`. */
async function build(machine: Machine, image: string, name: string): Promise<void> {
  const lines = [`LABEL build=${name} a=b`, "ENV A=1", "EXPOSE 80", 'CMD ["sleep", "900"]'];
  const changes = lines.map((line) => `-c '${line}'`).join(" ");
  await machine.sh(`docker import ${changes} ${machines.client.folder}/image.tar ${image}`);
}

async function copy(image: string, from: Machine, to: Machine): Promise<void> {
  await from.sh(`docker save -o saved.tar ${image}`);
  await to.sh(`docker load -i ${from.folder}/saved.tar`);
}

/** Runs the job `name` with the image of the same name, and returns what `orch run` says. */
function run(machine: Machine, name: string, deploy: object, flags = ""): Promise<string> {
  const service = { image: `${name}:1`, network_mode: "none", stop_signal: "SIGKILL" };
  const s = { ...service, deploy: { ...deploy, update_config: { monitor: "1s", parallelism: 0 } } };
  const file = JSON.stringify({ name, services: { s } });
  return machine.sh(`orch run --timeout 90s ${flags} - 2>&1`, file);
}

/** The builds that run on each machine. */
function builds(job: string): Promise<readonly string[]> {
  const list = `docker ps -f label=orch.job=${job} --format '{{.Label "build"}}' | xargs`;
  return Promise.all(machines.all.map((machine) => machine.sh(list)));
}

async function messages(job: string): Promise<string> {
  const tasks = await classic.get<TaskView[]>(`/v1/tasks?job=${job}&all=true`);
  return tasks.map(({ state, message }) => `${state}: ${message}`).join("\n");
}

test("replicas go to the new build, and an old build takes nothing back", async () => {
  const two = { replicas: 2 };
  await build(classic, "app:1", "old");
  await copy("app:1", classic, containerd);
  expect(await run(classic, "app", two)).not.toContain("Warning");
  expect(await builds("app")).toEqual(["old", "old"]);
  expect(await run(containerd, "app", two)).toContain("has not changed");

  await build(containerd, "app:1", "new");
  expect(await run(containerd, "app", two)).toContain("can run only on m2");
  await expect.poll(() => builds("app"), WAIT).toEqual(["", "new new"]);
  expect(await messages("app")).not.toContain("rejected");
  expect(await run(classic, "app", two)).toMatch(/older build.*has not changed/su);

  await copy("app:1", containerd, classic);
  expect(await run(classic, "app", { replicas: 3 })).not.toContain("Warning");
  expect(await builds("app")).toEqual(["new", "new new"]);

  // The old build has lost its tag on both machines, and has another id on the second.
  await classic.sh("orch rollback app --to 1 --timeout 90s");
  await expect.poll(() => builds("app"), WAIT).toEqual(["old", "old"]);
}, 240_000);

test("a node with its own build runs nothing until it gets the job's", async () => {
  const global = { mode: "global" };
  await build(containerd, "agent:1", "own");
  await build(classic, "agent:1", "job");
  expect(await run(classic, "agent", global, "--no-wait")).toContain("Another build has this tag");
  await expect.poll(() => messages("agent"), WAIT).toMatch(/rejected: .*is another build/u);
  await expect.poll(() => builds("agent"), WAIT).toEqual(["job", ""]);
  await copy("agent:1", classic, containerd);
  await run(classic, "agent", global);
  expect(await builds("agent")).toEqual(["job", "job"]);
}, 180_000);

test("a job finds its image on another node than the one that is asked", async () => {
  await build(containerd, "far:1", "far");
  expect(await run(classic, "far", { replicas: 2 })).toContain("can run only on m2");
  expect(await builds("far")).toEqual(["", "far far"]);
}, 120_000);
