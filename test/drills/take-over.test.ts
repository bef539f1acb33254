import { beforeAll, expect, test } from "vitest";
import type { JobSnapshotView } from "../../contract/data/snapshots.ts";
import type { TakeOverView } from "../../contract/jobs/take-over.ts";
import { STORES } from "../../runtime/data/places.ts";
import { IMAGE } from "../fixtures/machine-image.ts";
import type { Machine } from "../fixtures/machine.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { newestDockerCliFolder } from "../needs/newer.ts";

// Covers: state/apply/take-over/ state/data/take-overs state/take-over/ cli/wait/take-over
// Covers: runtime/data/take-over runtime/docker/data/compose-project node/api/submit/compose-search
// Covers: runtime/docker/data/compose-settings node/features/volumes/compose-
// Covers: cli/commands/jobs/job-fetch state/jobs/compose-identity

/* Sites run under Docker Compose on m1. The laptop talks to m3. The tests run in order. */

const machines = testMachines(3, ["newest"]);
const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];
const SLOW = { timeout: 240_000 };
const SOON = { timeout: 90_000, interval: 250 };
const COMPOSE = `${newestDockerCliFolder()}/cli-plugins/docker-compose --progress quiet`;
/** The machines share all other files, with each other and with the real machine. */
const OWN_DISK = "mkdir -p lib /run/gates; mount --bind lib /var/lib";

/** A file in /run/gates holds its stop back, or makes it fail under orch. */
const DB = `trap 'touch /gates/stopping; while [ -e /gates/hold ]; do sleep 0.1; done
    echo clean >>/data/stops; exit' TERM
  if [ -n "$$ORCH_SLOT" ] && [ -e /gates/fail ]; then echo no such table; exit 1; fi
  httpd -p 80 -h /data; sleep 9000 & wait`;

function site(port: number): object {
  const db = {
    image: "db:latest",
    command: ["sh", "-c", DB],
    restart: "always",
    stop_grace_period: "2m",
    volumes: ["/run/gates:/gates"],
  };
  const web = {
    image: IMAGE,
    command: "httpd -f -p 80 -h /site",
    restart: "unless-stopped",
    stop_signal: "SIGKILL",
    depends_on: ["db"],
    ports: [`${port}:80`],
    volumes: ["pages:/site/pages", "./uploads:/site/uploads", "./certs:/site/certs:ro"],
  };
  return { services: { db, web }, volumes: { pages: {} } };
}

function buildDb(version: string): Promise<string> {
  return one.sh(`docker import -c 'VOLUME /data' -c 'ENV VERSION=${version}' \\
    ${machines.client.folder}/image.tar db:latest`);
}

function compose(name: string, words: string): Promise<string> {
  return one.sh(`cd /var/lib/sites/${name}; ${COMPOSE} ${words}`);
}

function writeIn(folder: string): string {
  return `mkdir -p ${folder}; cat >${folder}/compose.yaml`;
}

/** Starts a site with a file in each kind of mount. The laptop gets only the Compose file. */
async function open(name: string, port: number): Promise<void> {
  await one.sh(writeIn(`/var/lib/sites/${name}`), JSON.stringify(site(port)));
  await machines.client.sh(writeIn(name), JSON.stringify(site(port)));
  await compose(name, "up -d");
  await compose(name, "exec -T db sh -c 'echo row >/data/row; echo note >/note'");
  await compose(name, "exec -T web sh -c 'echo page >/site/pages/a; echo upload >/site/uploads/a'");
}

function onLaptop(name: string, script: string): Promise<OrchFinished> {
  const setting = `export ORCH_DATA_DIR=${three.folder}/orch; cd ${name}`;
  return machines.client.attempt(`${setting}; ${script}`, "", 200);
}

async function expectFiles(port: number): Promise<void> {
  const get = (path: string): Promise<string> =>
    machines.client.fetch(`http://${one.host}:${port}/${path}/a`).catch(String);
  await expect
    .poll(() => Promise.all(["pages", "uploads"].map(get)), SOON)
    .toEqual(["page", "upload"]);
}

/** The state and the restart policy of each container of Compose. */
function originals(name: string): Promise<string> {
  const format = "{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}";
  return one.sh(`docker inspect -f '${format}' ${name}-db-1 ${name}-web-1`);
}

/** The names of the containers that Compose has made. */
function containersOf(name: string): Promise<string> {
  const labels = [`project=${name}`, "oneoff=False"].map(
    (it) => `-f label=com.docker.compose.${it}`,
  );
  return one.sh(`docker ps -a ${labels.join(" ")} --format '{{.Names}}'`);
}

async function phaseOf(name: string): Promise<string | undefined> {
  const answer = three.get<{ takeOver: TakeOverView | null }>(`/v1/jobs/${name}/take-over`);
  return (await answer.catch(() => null))?.takeOver?.phase;
}

/** Begins a take-over that no client follows, and waits until the database is stopping. */
async function holdInStop(name: string): Promise<void> {
  await one.sh("rm -f /run/gates/*; touch /run/gates/hold");
  expect(await onLaptop(name, "orch run --take-over --no-wait")).toMatchObject({ code: 0 });
  await expect.poll(() => one.sh("ls /run/gates"), SOON).toContain("stopping");
}

async function kill(machine: Machine): Promise<void> {
  await machine.end("node", "KILL");
  await machine.startNode("start");
}

beforeAll(async () => {
  await machines.start();
  for (const machine of machines.all) await machine.sh(OWN_DISK);
  await buildDb("1");
  await open("blog", 8080);
  await machines.form(3);
}, 240_000);

test(
  "a new job does not start beside the project, and names what it would lack",
  SLOW,
  async () => {
    for (const command of ["orch run", "orch plan"]) {
      const { code, stderr } = await onLaptop("blog", command);
      expect([code, stderr]).toEqual([1, expect.stringContaining("add --take-over")]);
      expect(stderr).toContain("anonymous volume at /data of blog-db-1");
      expect(stderr).toContain("/var/lib/sites/blog/uploads");
    }
    const plan = await onLaptop("blog", "orch plan --take-over");
    expect(plan.code).toBe(2);
    expect(plan.stdout).toContain("./uploads is /var/lib/sites/blog/uploads.");
    const ignoring = await onLaptop("blog", "orch plan --ignore-compose");
    expect(ignoring.stderr).toContain("cannot publish port 8080");
    const other = await onLaptop("blog", "orch run --take-over --name shop");
    expect(other.stderr).toContain("No node has a Compose project shop");
    expect(await three.get("/v1/jobs")).toEqual([]);
    expect(await originals("blog")).toBe("running always\nrunning unless-stopped");
  },
);

test("Compose runs again with all its data if the job does not stay up", SLOW, async () => {
  await one.sh("touch /run/gates/fail");
  const { code, stderr } = await onLaptop("blog", "orch run --take-over");
  expect([code, stderr]).toEqual([1, expect.stringContaining("no such table")]);
  await expect.poll(() => originals("blog"), SOON).toBe("running always\nrunning unless-stopped");
  await expectFiles(8080);
  expect(await compose("blog", "exec -T db sh -c 'cat /data/row; rm /data/stops'")).toBe("row");
  await expect.poll(() => three.get("/v1/jobs"), SOON).toEqual([]);
});

test("a take-over outlasts its client, the manager and its node", SLOW, async () => {
  await buildDb("2");
  await two.sh("orch cluster transfer m2");
  await holdInStop("blog");
  await kill(two);
  await kill(one);
  expect(await three.get("/v1/tasks?job=blog")).toEqual([]);
  await one.sh("rm /run/gates/hold");
  const { code, stderr } = await onLaptop("blog", "orch run --take-over");
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining("Job blog runs") });
  await expectFiles(8080);
  expect(await three.sh("orch exec blog.web wget -qO- db/row")).toBe("row");
  expect(await three.sh("orch exec blog.db sh -c 'echo $VERSION'")).toBe("1");
});

test("its snapshot is from after the clean stop, and can be restored", SLOW, async () => {
  const [snapshot] = await three.get<readonly JobSnapshotView[]>("/v1/jobs/blog/snapshots");
  expect(snapshot).toMatchObject({ isComplete: true, volumes: { length: 3 } });
  expect(await one.sh(`cat docker/${STORES}/*anonymous*/generations/*/data/stops`)).toBe(
    "clean\nclean",
  );
  await three.sh(`orch exec blog.db rm /data/row; orch exec blog.web rm /site/uploads/a
    orch snapshot restore blog ${snapshot?.id} --yes`);
  await expectFiles(8080);
  expect(await three.sh("orch exec blog.db cat /data/row")).toBe("row");
});

test("its folders stay live on the server, and get the laptop's edits", SLOW, async () => {
  await one.sh("echo renewed >/var/lib/sites/blog/certs/a");
  expect(await three.sh("orch exec blog.web cat /site/certs/a")).toBe("renewed");
  const run = "mkdir certs; echo sent >certs/b; orch run --only web";
  expect(await onLaptop("blog", run)).toMatchObject({ code: 0 });
  expect(await three.sh("orch exec blog.web sh -c 'cat /site/certs/*'")).toBe("renewed\nsent");
});

test(
  "Compose stays stopped when Docker restarts, and the laptop keeps the folder",
  SLOW,
  async () => {
    await one.end("engine", "TERM");
    await one.startEngine();
    await expectFiles(8080);
    expect(await containersOf("blog")).toBe("");
    expect(await one.sh("docker run --rm orch-replaced:blog-db-1 cat /note")).toBe("note");
    expect((await onLaptop("blog", "orch run --take-over")).stderr).toContain("taken over already");
    const again = await onLaptop("blog", "orch run; orch down --yes; orch run");
    expect(again).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("/sites/blog/uploads"),
    });
    await expectFiles(8080);
  },
);

test("a loss of power during the stop ends with one of the two serving", SLOW, async () => {
  await open("shop", 8081);
  await holdInStop("shop");
  await one.powerOff();
  await one.powerOn();
  await one.sh(OWN_DISK);
  await one.startEngine();
  await one.startNode("start");
  await expect.poll(() => phaseOf("shop"), SOON).toBe("done");
  await expectFiles(8081);
  expect(await three.sh("orch exec shop.db cat /data/row")).toBe("row");
  await expect.poll(() => containersOf("shop"), SOON).toBe("");
});

test("a take-over that its user stops brings Compose back", SLOW, async () => {
  await open("wiki", 8082);
  await holdInStop("wiki");
  expect((await onLaptop("wiki", "orch run")).stderr).toContain("is being taken over");
  await three.sh("orch stop wiki");
  await one.sh("rm /run/gates/hold");
  await expect.poll(() => phaseOf("wiki"), SOON).toBe("failed");
  expect(await originals("wiki")).toBe("running always\nrunning unless-stopped");
  await expectFiles(8082);
  expect(await compose("wiki", "exec -T db cat /data/row")).toBe("row");
});

test("after `docker compose down`, only the project's own folder has its paths", SLOW, async () => {
  await compose("wiki", "down");
  const { code, stderr } = await onLaptop("wiki", "orch run");
  expect([code, stderr]).toEqual([1, expect.stringContaining("no container that shows where")]);
  await one.sh("cd /var/lib/sites/wiki; orch run");
  await expectFiles(8082);
});

/** `app` has no restart policy, and ends if it starts before `db` is healthy. */
function forum(): object {
  const base = { image: IMAGE, stop_signal: "SIGKILL", command: "sleep 9000" };
  const db = {
    ...base,
    command: ["sh", "-c", "sleep 2; exec httpd -f -p 80 -h /data"],
    healthcheck: { test: "wget -qO- 127.0.0.1/row", interval: "1s", retries: 30 },
    volumes: ["/data"],
  };
  const app = {
    ...base,
    command: ["sh", "-c", "wget -qO- 127.0.0.1/row && exec sleep 9000"],
    network_mode: "service:db",
    volumes_from: ["db"],
    depends_on: { db: { condition: "service_healthy" } },
  };
  const worker = { ...base, scale: 2, volumes: ["/spool"] };
  const gate = {
    ...base,
    command: ["sh", "-c", '[ -n "$$ORCH_SLOT" ] && [ -e /gates/fail ] && exit 1; sleep 9000'],
    volumes: ["/run/gates:/gates"],
  };
  return { services: { db, app, worker, gate, tool: { ...base, profiles: ["tools"] } } };
}

function prod(words: string): Promise<string> {
  return compose("forum", `-p prod ${words}`);
}

test("sidecars, replicas and a project's own name go there and back", SLOW, async () => {
  await one.sh(writeIn("/var/lib/sites/forum"), JSON.stringify(forum()));
  await machines.client.sh(writeIn("forum"), JSON.stringify(forum()));
  await prod("up -d db worker gate");
  await prod("exec -T db sh -c 'echo row >/data/row'");
  await prod("exec -T --index 2 worker sh -c 'echo mail >/spool/a'");
  await prod("up -d");
  await prod("run -T tool true");
  expect((await onLaptop("forum", "orch plan")).stderr).toContain("--name prod --take-over");
  const takeOver = (): Promise<OrchFinished> =>
    onLaptop("forum", "orch run --name prod --take-over");
  await one.sh("touch /run/gates/fail");
  expect((await takeOver()).stderr).toContain("are as they were before");
  expect(await prod("exec -T app sh -c 'sleep 1; cat /data/row'")).toBe("row");
  await one.sh("rm /run/gates/fail");
  await expect.poll(() => three.sh("orch job ls"), SOON).not.toContain("prod");
  expect(await takeOver()).toMatchObject({ code: 0 });
  expect(await three.sh("orch exec prod.app cat /data/row")).toBe("row");
  expect(await three.sh("orch exec prod.worker.2 cat /spool/a")).toBe("mail");
  await expect(prod("up -d worker")).rejects.toThrow("already in use");
});

/** Starts a project on m1. The laptop has none of its files. */
async function start(name: string, files: Readonly<Record<string, unknown>>): Promise<void> {
  for (const [file, content] of Object.entries(files)) {
    const text = typeof content === "string" ? content : JSON.stringify(content);
    await one.sh(`mkdir -p /var/lib/sites/${name}; cat >/var/lib/sites/${name}/${file}`, text);
  }
  await compose(name, "up -d");
}

async function fetchAndTakeOver(name: string): Promise<void> {
  const script = `orch job fetch ${name}; cd ${name}; orch run --take-over`;
  const { code, stderr } = await onLaptop(".", script);
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining("orch-replaced") });
}

const SERVER = {
  image: IMAGE,
  command: ["sh", "-c", "mkdir -p /www; echo here >/www/a; exec httpd -f -p 80 -h /www"],
  stop_signal: "SIGKILL",
};

test("an override file and a secret are missed by name, and fetched at once", SLOW, async () => {
  const app = {
    ...SERVER,
    environment: { SIGNUP: "open", SECRET: "${SECRET:-changeme}" },
    secrets: ["key"],
    cap_add: ["net_admin"],
    extra_hosts: ["mail=10.0.0.9"],
    working_dir: "/data/",
    volumes: ["data:/data", "/etc/passwd:/passwd:ro"],
    networks: { default: { aliases: ["site"] } },
  };
  const file = { services: { app }, volumes: { data: {} }, secrets: { key: { file: "key" } } };
  const override = { services: { app: { environment: { SIGNUP: "closed" } } } };
  const files = { ".env": "SECRET=real", key: "hidden", "compose.override.yaml": override };
  await start("settings", { "compose.yaml": file, ...files });
  await machines.client.sh(`${writeIn("part")}; echo other >part/key`, JSON.stringify(file));
  for (const verb of ["plan", "run"]) {
    const { code, stderr } = await onLaptop("part", `orch ${verb} --name settings --take-over`);
    expect([code, stderr]).toEqual([1, expect.stringContaining("settings/compose.override.yaml")]);
    expect(stderr).toContain(
      "in the mount at /run/secrets/key, the variable SECRET and the variable SIGNUP",
    );
    expect(stderr).not.toMatch(/real|changeme|hidden/);
  }
  expect(await phaseOf("settings")).toBeUndefined();
  await fetchAndTakeOver("settings");
  const shown = "orch exec settings.app sh -c 'echo $SIGNUP $SECRET; cat /run/secrets/key'";
  expect(await three.sh(shown)).toBe("closed real\nhidden");
});

async function status(): Promise<string> {
  return (await onLaptop(".", "orch status -q")).stdout;
}

test("Compose starts no second writer until the project is given back", SLOW, async () => {
  await one.sh("docker container prune -f");
  for (const flags of ["", "--force-recreate --remove-orphans"])
    await expect(compose("settings", `up -d ${flags}`)).rejects.toThrow("already in use");
  await compose("settings", "down");
  await expect(compose("settings", "up -d")).rejects.toThrow("already in use");
  await three.sh("orch exec settings.app sh -c 'echo later >/data/row'; orch stop --wait settings");
  await compose("settings", "up -d");
  expect(await compose("settings", "exec -T app cat /data/row")).toBe("later");
  await compose("settings", "stop");
  await three.sh("orch start settings");
  expect(await status()).not.toMatch(/compose-running|two-writers/);
  // Its owner has left a container behind, and starts it by hand.
  await one.sh(`docker start ${await containersOf("settings")}`);
  await expect.poll(status, SOON).toContain("compose-running");
  await compose("settings", "down");
  await expect.poll(status, SOON).toContain("two-writers");
  await three.sh("orch volume accept settings_data");
  expect(await status()).not.toMatch(/compose-running|two-writers/);
});

test("an unhealthy container is refused with its output, until that is mended", SLOW, async () => {
  const healthcheck = { test: "echo no such tool; false", interval: "1s", retries: 1 };
  await start("sick", { "compose.yaml": { services: { web: { ...SERVER, healthcheck } } } });
  await expect.poll(() => compose("sick", "ps"), SOON).toContain("unhealthy");
  const plan = await onLaptop(".", "orch job fetch sick; cd sick; orch plan --take-over");
  expect([plan.code, plan.stderr]).toEqual([1, expect.stringContaining("no such tool")]);
  const web = { ...SERVER, healthcheck: { disable: true } };
  await machines.client.sh(writeIn("sick"), JSON.stringify({ services: { web } }));
  expect(await onLaptop("sick", "orch plan --take-over")).toMatchObject({ code: 2 });
  await compose("sick", "down");
});

test("a site answers again before its first health check", SLOW, async () => {
  const web = { ...SERVER, ports: ["8099:80"], healthcheck: { test: "true" } };
  await start("checked", { "compose.yaml": { services: { web } } });
  const taking = fetchAndTakeOver("checked");
  await expect.poll(() => phaseOf("checked"), SOON).toBe("start");
  const page = (): Promise<string> =>
    machines.client.fetch(`http://${one.host}:8099/a`).catch(String);
  await expect.poll(page, SOON).toBe("here");
  const health = "docker ps --filter name=checked-web --format '{{.Status}}'";
  expect(await one.sh(health)).toContain("health: starting");
  await taking;
});

test("a project keeps its subnet and its fixed address", SLOW, async () => {
  const dns = { ...SERVER, networks: { lan: { ipv4_address: "172.30.6.53" } } };
  const networks = { lan: { ipam: { config: [{ subnet: "172.30.6.0/24" }] } } };
  await start("subnet", { "compose.yaml": { services: { dns }, networks } });
  await fetchAndTakeOver("subnet");
  await compose("subnet", "down");
  expect(await one.fetch("http://172.30.6.53/a")).toBe("here");
  await three.sh("orch down --yes subnet");
  await compose("subnet", "up -d");
  await expect.poll(() => one.fetch("http://172.30.6.53/a").catch(String), SOON).toBe("here");
});

function visit(): Promise<string> {
  return compose("edge", "exec -T edge wget -qO- web/a db/a news-db-1/a").catch(String);
}

test("a shared proxy and a neighbour go on reaching the project", SLOW, async () => {
  await one.sh("docker network create proxy");
  const web = { ...SERVER, networks: ["proxy"], labels: { "traefik.enable": "true" } };
  const outer = { proxy: { external: true } };
  await start("news", { "compose.yaml": { services: { web, db: SERVER }, networks: outer } });
  const edge = { ...SERVER, networks: ["proxy", "news_default"] };
  const networks = { ...outer, news_default: { external: true } };
  await start("edge", { "compose.yaml": { services: { edge }, networks } });
  expect(await visit()).toBe("here\nhere\nhere");
  await fetchAndTakeOver("news");
  expect(await visit()).toBe("here\nhere\nhere");
  const label = `docker inspect -f '{{index .Config.Labels "traefik.docker.network"}}' news-web-1`;
  expect(await one.sh(label)).toBe("proxy");
  const db = { ...SERVER, environment: { V: "2" } };
  const file = JSON.stringify({ services: { web, db }, networks: outer });
  await machines.client.sh(writeIn("news"), file);
  expect(await onLaptop("news", "orch run")).toMatchObject({ code: 0 });
  await expect.poll(visit, SOON).toBe("here\nhere\nhere");
});
