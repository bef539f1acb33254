import { expect, test } from "vitest";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { NEVER, Scene } from "../../test/fixtures/scenes.ts";
import { parseAnswer } from "../boundary.ts";
import { Client } from "../client/client.ts";
import { healthy, type Look } from "./waits.ts";

const REFUSED = { step: "connection", result: "failed", message: "port 80 is refused", hint: "" };
const PORTS = [{ host: 80, container: 80, protocol: "tcp", nodes: [] }] as const;
const TASKS = { kind: "tasks", job: "j", service: null, node: null, all: true } as const;

/** A real manager runs the job `j`. */
class Site extends Scene {
  isOpen = true;

  /** Begins to wait for one task of the service `web`. */
  watch(): Look {
    const client = new Client({ endpoints: [], timeoutMs: 0, onConnected: () => {} });
    client.get = (path: string) =>
      Promise.resolve(parseAnswer<never>(JSON.stringify(this.#answerTo(path))));
    Object.defineProperty(client, "dateMs", { get: () => this.world.now });
    const move = { name: "j_web", job: "j", service: serviceSpec("web"), ports: PORTS, needed: 1 };
    return healthy(client, move, client.dateMs);
  }

  #answerTo(path: string): unknown {
    if (path.includes("reach")) return { ok: this.isOpen, steps: this.isOpen ? [] : [REFUSED] };
    return this.read(path === "/v1/tasks" ? TASKS : { kind: "job", job: "j" });
  }
}

test("a task without a health check never passes while its published port is closed", async () => {
  const site = Object.assign(new Site(), { isOpen: false });
  const poll = site.watch();
  site.deploy(serviceSpec("web"));
  expect(await poll()).toContain("has not run for long enough");
  site.world.pass(3_000);
  expect(await poll()).toMatch(/port 80 is refused.*remove the port/);
  site.isOpen = true;
  expect(await poll()).toBeNull();
});

test.each(["exit 1", "exit 1 after 2000"])(
  "the wait ends when a task fails: %s",
  async (command) => {
    const site = new Site();
    const poll = site.watch();
    site.commands.set("web", command);
    site.deploy(serviceSpec("web", NEVER));
    site.world.pass(3_000);
    await expect(poll()).rejects.toThrow(/j_web is not healthy in orch: j.web.1 failed/);
  },
);

test("a deployment that has failed before the wait does not end it", async () => {
  const site = new Site();
  site.commands.set("web", "exit 1");
  expect(site.deploy(serviceSpec("web"))).toBe("keeps-failing");
  site.world.pass(1_000);
  const poll = site.watch();
  expect(await poll()).toContain("is not healthy");
  site.commands.clear();
  site.world.until("it runs", () => site.tasks[0]?.pause === null);
  site.world.pass(5_000);
  expect(await poll()).toContain("is not healthy");
  site.world.pass(30_000);
  expect(await poll()).toBeNull();
});

test("replicas that the import does not need may fail the deployment", async () => {
  const site = new Site();
  const poll = site.watch();
  const ports = [{ host: 80, container: 80, protocol: "tcp", mode: "host" }] as const;
  site.write(jobPut("j", serviceSpec("web", { replicas: 2, ports })));
  expect(site.outcome()).toBe("no-node");
  expect(await poll()).toBeNull();
});

test("a task that keeps crashing never passes, also beside a replica without a node", async () => {
  const site = new Site();
  const ports = [{ host: 80, container: 80, protocol: "tcp", mode: "host" }] as const;
  site.commands.set("web", "exit 1 after 5000");
  site.write(jobPut("j", serviceSpec("web", { replicas: 2, ports })));
  site.world.keepsDelays = true;
  site.world.pass(40_000);
  for (let second = 0; second < 40; second++) {
    expect(await site.watch()()).toContain("is not healthy");
    site.world.pass(1_000);
  }
});

test("the wait ends at the next crash, although no deployment runs", async () => {
  const site = new Site();
  site.commands.set("web", "exit 1");
  expect(site.deploy(serviceSpec("web"))).toBe("keeps-failing");
  site.world.pass(1_000);
  const poll = site.watch();
  site.world.pass(60_000);
  await expect(poll()).rejects.toThrow(/j_web is not healthy in orch/);
});
