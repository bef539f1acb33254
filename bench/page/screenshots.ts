import { mkdirSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import type { Browser } from "playwright-core";
import type { TaskView } from "../../contract/tasks.ts";
import { present } from "../../lib/assert.ts";
import { startUi } from "../../test/fixtures/page.ts";
import { startLarge } from "./large.ts";
import { ask, shop, startThree, submit } from "./shop.ts";

const LOOKS = {
  light: { viewport: { width: 1280, height: 800 }, colorScheme: "light" },
  dark: { viewport: { width: 1280, height: 800 }, colorScheme: "dark" },
  phone: { viewport: { width: 375, height: 740 }, colorScheme: "light" },
} as const;
const LISTS = ["", "jobs", "nodes", "domains", "logs", "events", "storage", "what-if"];

/** Writes a picture of each view: empty, with three nodes, with problems, and with 300 nodes. */
export async function takeScreenshots(browser: Browser, folder: string): Promise<void> {
  mkdirSync(folder, { recursive: true });
  const take = async (
    url: string,
    scene: string,
    look: keyof typeof LOOKS,
    paths: readonly string[],
  ): Promise<void> => {
    const page = await browser.newPage(LOOKS[look]);
    for (const [at, path] of paths.entries()) {
      await page.goto(`${url}#/${path}`);
      await page.locator("h1:not(.loading)").waitFor();
      // Plots and logs need a moment to fill.
      await delay(path.includes("/") ? 3_000 : 500);
      const name = `${scene}-${look}-${at}-${path.split("/")[0] || "overview"}`;
      await page.screenshot({ path: `${folder}/${name}.png` });
    }
    await page.close();
  };
  const cluster = await startThree();
  const ui = await startUi(cluster.nodes.map(({ socketPath }) => socketPath));
  try {
    await take(ui.url, "empty", "light", LISTS);
    await submit(cluster, "shop", shop(1));
    await submit(cluster, "blog", { web: { command: "sleep 86400", deploy: { replicas: 2 } } });
    await submit(cluster, "shop", shop(2), "--no-wait");
    await take(ui.url, "update", "light", ["jobs/shop"]);
    await ask(cluster, "restart", "shop.api");
    const tasks: readonly TaskView[] = JSON.parse(await ask(cluster, "ps", "shop", "--json"));
    const web = present(
      tasks.findLast(({ service }) => service === "web"),
      "web runs",
    );
    const all = [
      ...LISTS,
      "jobs/shop",
      "jobs/shop/history/2",
      `tasks/${web.id}`,
      `nodes/${web.nodeName}`,
      "logs/shop",
    ];
    await take(ui.url, "three", "light", all);
    await take(ui.url, "three", "phone", all);
    const home = tasks.find(({ service }) => service === "db")?.nodeName;
    cluster.nodes.find(({ name }) => name === home)?.kill("SIGKILL");
    await delay(12_000);
    for (const look of ["light", "dark", "phone"] as const)
      await take(ui.url, "down", look, ["", "jobs/shop"]);
    cluster.nodes.find(({ isRunning }) => isRunning)?.kill("SIGKILL");
    await delay(8_000);
    await take(ui.url, "no-manager", "light", [""]);
  } finally {
    await ui.stop();
    await cluster.stop();
  }
  const large = await startLarge(300, 10_000);
  const largeUi = await startUi([large.api.addresses.socketPath]);
  try {
    const [task] = large.machine.node.replica.state.tasks.keys();
    const all = [...LISTS, "jobs/team-7", `tasks/${task}`, "nodes/node-007"];
    await take(largeUi.url, "large", "light", all);
    await take(largeUi.url, "large", "phone", [""]);
  } finally {
    await largeUi.stop();
    await large.stop();
  }
}
