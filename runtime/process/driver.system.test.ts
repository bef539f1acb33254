import { spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { createServer, Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import {
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from "vitest";
import { EngineBench, eventually, specOf } from "../../test/compliance/engine.ts";
import type { TaskId } from "../../state/ids.ts";
import { taskId } from "../../state/ids.ts";
import type { ChannelRequest, ContainerSpec } from "../engine.ts";
import { need } from "../../test/needs/need.ts";
import { PROCESS_LOG_BOUND, ProcessDriver } from "./driver.ts";
import { copiesFolder, removeCopies } from "./user.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";

const TASK = taskId("1-0");
const OWNER = ownerOf("node-of-processes");
const setup = { image: null, commands: { forever: ["sleep", "1000"] } };

let dataDir: string;
let bench: EngineBench;

beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), "orch-process-"));
  bench = open();
});

afterEach(async () => {
  await bench.removeAll();
  await bench.driver.close();
  rmSync(dataDir, { recursive: true, force: true });
});

function open(maxBytes: number = PROCESS_LOG_BOUND.maxBytes): EngineBench {
  return new EngineBench(
    new ProcessDriver({ dataDir, logBound: { maxBytes, files: 3 }, owner: OWNER }),
  );
}

function spec(
  script: string,
  change: Partial<ContainerSpec> = {},
  task: TaskId = TASK,
): ContainerSpec {
  return specOf(setup, task, { command: ["/bin/sh", "-c", script], ...change });
}

function folder(task: TaskId = TASK): string {
  return join(dataDir, "tasks", task);
}

function work(name: string, task: TaskId = TASK): string {
  return join(folder(task), "work", name);
}

/** Reads a number from a file in a task's working directory. */
async function pidIn(name: string): Promise<number> {
  await eventually(
    `${name} is written`,
    () => existsSync(work(name)) && readFileSync(work(name), "utf8").endsWith("\n"),
  );
  return Number(readFileSync(work(name), "utf8"));
}

function isAlive(pid: number): boolean {
  try {
    return !/^State:\s+[ZX]/mu.test(readFileSync(`/proc/${pid}/status`, "latin1"));
  } catch {
    return false;
  }
}

async function lines(of: EngineBench, tail: number | null = null): Promise<string[]> {
  const { signal } = new AbortController();
  const texts: string[] = [];
  for await (const line of of.driver.logs(TASK, { follow: false, tail, since: null, signal }))
    texts.push(line.text);
  return texts;
}

describe("a group of processes", () => {
  test("is stopped together with its grandchildren", async () => {
    await bench.runs(
      spec("sh -c 'trap \"\" TERM; echo $$ >grandchild; while :; do sleep 0.1; done' & wait"),
    );
    const pid = await pidIn("grandchild");
    expect(isAlive(pid)).toBe(true);
    await bench.does({ kind: "stop", task: TASK, graceMs: 2_000 });
    await eventually("the grandchild is dead", () => !isAlive(pid));
  });

  test("ends with its command, and has the command's exit code", async () => {
    await bench.runs(
      spec(
        "sh -c 'echo $$ >grandchild; exec sleep 1000' & while [ ! -s grandchild ]; do sleep 0.05; done; exit 9",
      ),
    );
    const pid = await pidIn("grandchild");
    expect(await bench.hears(TASK, ["running", "exited"])).toMatchObject({ exitCode: 9 });
    await eventually("the grandchild is dead", () => !isAlive(pid));
  });

  test("is killed if its shim was killed", async () => {
    await bench.runs(spec("echo $$ >pid; exec sleep 1000"));
    const pid = await pidIn("pid");
    const leader = Number(readFileSync(join(folder(), "run"), "utf8").split("\n")[1]);
    process.kill(leader, "SIGKILL");
    expect(await bench.hears(TASK, ["running", "exited"])).toMatchObject({ exitCode: 137 });
    await eventually("the command is dead", () => !isAlive(pid));
  });

  test("reports the signal that ended it", async () => {
    await bench.runs(spec("kill -SEGV $$"));
    expect(await bench.hears(TASK, ["running", "exited"])).toMatchObject({
      exitCode: 139,
      message: "killed by SIGSEGV",
    });
  });
});

describe("after the death of orch", () => {
  const script = `
    const { ProcessDriver, PROCESS_LOG_BOUND } = await import(process.argv[1]);
    const driver = new ProcessDriver({ dataDir: process.argv[2], logBound: PROCESS_LOG_BOUND, owner: ${JSON.stringify(OWNER)} });
    const step = (step) => new Promise((resolve) => driver.perform(step, resolve));
    for (const spec of JSON.parse(process.argv[3])) {
      await step({ kind: "create", spec });
      await step({ kind: "start", task: spec.task });
    }
    process.stdout.write("ready\\n");
    setInterval(() => {}, 1000);
  `;

  test("tasks keep running, and the exit codes of those that have ended are known", async () => {
    const [longer, ending] = [taskId("2-0"), taskId("2-1")];
    const specs = [
      spec("while :; do echo tick; sleep 0.1; done", {}, longer),
      spec("while [ ! -e go ]; do sleep 0.05; done; exit 7", {}, ending),
    ];
    const module = pathToFileURL(join(import.meta.dirname, "driver.ts")).href;
    const parameters = [
      "--input-type=module",
      "-e",
      script,
      module,
      dataDir,
      JSON.stringify(specs),
    ];
    const orch = spawn(process.execPath, parameters, { stdio: ["ignore", "pipe", "inherit"] });
    await once(orch.stdout, "data");
    orch.kill("SIGKILL");
    await once(orch, "exit");
    const size = statSync(join(folder(longer), "stdout")).size;
    writeFileSync(work("go", ending), "");
    await eventually("the second task has ended", () => existsSync(join(folder(ending), "exit")));
    await eventually(
      "the first task still writes",
      () => statSync(join(folder(longer), "stdout")).size > size,
    );
    await bench.driver.close();
    bench = open();
    expect(await bench.status(longer)).toMatchObject({ state: "running" });
    expect(await bench.status(ending)).toMatchObject({ state: "exited", exitCode: 7 });
    await bench.does({ kind: "stop", task: longer, graceMs: 5_000 });
    await bench.hears(longer, ["exited"]);
    await bench.does({ kind: "start", task: ending });
    await bench.hears(ending, ["running", "exited"]);
  });

  test("the end of an adopted task is reported", async () => {
    await bench.runs(spec("while [ ! -e go ]; do sleep 0.05; done; exit 6"));
    await bench.driver.close();
    bench = open();
    writeFileSync(work("go"), "");
    expect(await bench.hears(TASK, ["exited"])).toMatchObject({ exitCode: 6 });
  });

  test("a process that got the pid of a task is not mistaken for it", async () => {
    await bench.runs(spec("exit 0"));
    await bench.hears(TASK, ["running", "exited"]);
    await bench.driver.close();
    const nonMember = spawn("sleep", ["1000"], { detached: true, stdio: "ignore" });
    await once(nonMember, "spawn");
    const path = join(folder(), "run");
    const record = readFileSync(path, "utf8").split("\n");
    writeFileSync(path, record.with(1, String(nonMember.pid)).join("\n"));
    rmSync(join(folder(), "exit"));
    bench = open();
    expect(await bench.status(TASK)).toMatchObject({ state: "exited", exitCode: 137 });
    await bench.does({ kind: "stop", task: TASK, graceMs: 100 });
    await bench.does({ kind: "remove", task: TASK });
    expect(isAlive(nonMember.pid ?? 0)).toBe(true);
    nonMember.kill("SIGKILL");
  });

  test.each(["tcp", "udp"] as const)(
    "a start is refused while another program uses a host port (%s)",
    async (protocol) => {
      const holder = protocol === "tcp" ? createServer() : createSocket("udp4");
      if (holder instanceof Server) holder.listen(0, "127.0.0.1");
      else holder.bind(0, "127.0.0.1");
      await once(holder, "listening");
      const address = holder.address();
      const host = typeof address === "object" && address !== null ? address.port : 0;
      await bench.does({
        kind: "create",
        spec: spec("sleep 60", { ports: [{ container: 80, host, protocol }] }),
      });
      expect(await bench.step({ kind: "start", task: TASK })).toMatchObject({
        kind: "failed",
        fault: { code: "engine-refused", details: { port: host, protocol } },
      });
      holder.close();
      await once(holder, "close");
      await bench.does({ kind: "start", task: TASK });
    },
  );

  test("an interrupted create leaves nothing, and a task with a damaged spec is made anew", async () => {
    await bench.does({ kind: "create", spec: spec("true") });
    await bench.does({ kind: "create", spec: spec("true", {}, taskId("3-0")) });
    await bench.driver.close();
    rmSync(join(folder(), "spec.json"));
    writeFileSync(join(folder(taskId("3-0")), "spec.json"), "{");
    bench = open();
    expect(await bench.statuses()).toMatchObject([{ task: "3-0", state: "created" }]);
    expect(existsSync(folder())).toBe(false);
    expect(await bench.step({ kind: "start", task: taskId("3-0") })).toMatchObject({
      fault: { code: "engine-refused" },
    });
    await bench.does({ kind: "create", spec: spec("true", {}, taskId("3-0")) });
    await bench.does({ kind: "start", task: taskId("3-0") });
  });
});

describe("tasks that the process driver refuses", () => {
  test.each<[string, Partial<ContainerSpec>, string]>([
    ["an image", { image: "nginx:1" }, "nginx:1"],
    ["a volume", { volumes: [{ kind: "tmpfs", target: "/x", sizeMib: null }] }, "volumes"],
    ["no command", { command: null }, "command"],
    ["an environment variable that a shell ignores", { environment: { "a.b": "1" } }, "a.b"],
  ])("%s at create", async (_, change, named) => {
    const outcome = await bench.step({ kind: "create", spec: spec("true", change) });
    expect(outcome).toMatchObject({ kind: "failed", fault: { code: "engine-refused" } });
    expect(JSON.stringify(outcome)).toContain(named);
    expect(existsSync(folder())).toBe(false);
  });

  test.each<[string, Partial<ContainerSpec>, string]>([
    ["a shell built-in", { command: ["exit", "0"] }, "exit"],
    ["a file that is not executable", { command: ["/etc/passwd"] }, "/etc/passwd"],
    ["a missing working directory", { workingDir: "/no/such/place" }, "/no/such/place"],
  ])("%s at start", async (_, change, named) => {
    await bench.does({ kind: "create", spec: spec("true", change) });
    const outcome = await bench.step({ kind: "start", task: TASK });
    expect(outcome).toMatchObject({ kind: "failed", fault: { code: "engine-refused" } });
    expect(JSON.stringify(outcome)).toContain(named);
  });
});

test("the command line is the entrypoint followed by the command", async () => {
  const words = ["a b", "$HOME", "", "'", "-n", "*"];
  const change = { entrypoint: ["printf", "<%s>\\n"], command: words };
  await bench.runs(spec("", change));
  await bench.hears(TASK, ["running", "exited"]);
  expect(await lines(bench)).toEqual(words.map((word) => `<${word}>`));
});

test("the environment has PATH, HOME and the variables of the spec", async () => {
  const environment = { GREETING: "hello\nworld", orch: "1" };
  await bench.runs(spec("tr '\\0' '\\n' </proc/$$/environ >environ; echo >done", { environment }));
  await bench.hears(TASK, ["running", "exited"]);
  const names = readFileSync(work("environ"), "utf8").match(/^\w+(?==)/gmu) ?? [];
  // The shell adds PWD by itself.
  expect(names.filter((name) => name !== "PWD").toSorted()).toEqual([
    "GREETING",
    "HOME",
    "PATH",
    "orch",
  ]);
});

test("the lines of each crash have the time of their own run", async () => {
  const script = `echo >>runs; n=$(wc -l <runs); echo out $n; echo err $n >&2; exit 1`;
  await bench.runs(spec(script));
  for (let run = 1; run <= 3; run++) {
    await eventually("it has exited", async () => (await bench.status(TASK))?.state === "exited");
    if (run < 3) await bench.does({ kind: "start", task: TASK });
  }
  expect(await lines(bench)).toEqual([1, 2, 3].flatMap((run) => [`out ${run}`, `err ${run}`]));
});

test("logs are rotated and limited, and a follower misses nothing", async () => {
  await bench.driver.close();
  bench = open(4_000);
  const isShort = (): boolean => statSync(join(folder(), "stdout")).size <= 4_000;
  // Lines that a task writes while its log file is rotated may be lost. So the task writes its
  // lines in four parts. Before each further part, it waits until the follower has received all
  // earlier lines and the file is short again.
  const ends = [100, 500, 1_000, 1_010];
  for (const [index, end] of ends.entries()) {
    const first = (ends[index - 1] ?? 0) + 1;
    const part = Array.from({ length: end - first + 1 }, (_, at) => `line ${first + at}\n`);
    writeFileSync(join(dataDir, `part-${end}`), part.join(""));
  }
  const script = `cat part-$end; until [ -e seen-$end ]; do sleep 0.05; done`;
  await bench.runs(spec(`cd ${dataDir}; for end in ${ends.join(" ")}; do ${script}; done`));
  const abort = new AbortController();
  const followed: string[] = [];
  const options = { follow: true, tail: null, since: null, signal: abort.signal };
  for await (const line of bench.driver.logs(TASK, options)) {
    followed.push(line.text);
    if (followed.length === ends.at(-1)) break;
    if (!ends.includes(followed.length)) continue;
    await eventually("the current file is short", isShort);
    writeFileSync(join(dataDir, `seen-${followed.length}`), "");
  }
  abort.abort();
  expect(followed).toEqual(Array.from({ length: 1_010 }, (_, index) => `line ${index + 1}`));
  expect(existsSync(join(folder(), "stdout.2"))).toBe(true);
  expect(await lines(bench, 2)).toEqual(["line 1009", "line 1010"]);
  expect(existsSync(join(folder(), "stdout.3"))).toBe(false);
});

test("a last line without a line end is included", async () => {
  await bench.runs(spec("printf 'one\\ntwo'; printf err >&2"));
  await bench.hears(TASK, ["running", "exited"]);
  expect((await lines(bench)).toSorted()).toEqual(["err", "one", "two"]);
});

test("a task that exceeds its memory limit ends with that reason", async () => {
  need("cgroups");
  const limits = { cpuMilli: 500, memoryMib: 32 };
  await bench.runs(spec("exec awk 'BEGIN { s = \"x\"; while (1) s = s s }'", { limits }));
  const status = await bench.hears(TASK, ["running", "exited"]);
  expect(status).toMatchObject({ exitCode: 137, message: "out of memory", isOutOfMemory: true });
});

function printed(user: string | null, script: string): Promise<string> {
  const how = { environment: [], user, workingDir: null, terminal: null };
  return answerTo({ kind: "exec", command: ["sh", "-c", script], ...how });
}

async function answerTo(request: ChannelRequest): Promise<string> {
  const nothing = (async function* (): AsyncGenerator<never> {})();
  let text = "";
  for await (const part of bench.driver.open(TASK, request, nothing, new AbortController().signal))
    if ("data" in part) text += Buffer.from(part.data).toString();
  return text.trim();
}

describe("a task with a user", () => {
  beforeAll(() => need("root"));

  test.each([
    ["nobody", "65534 65534"],
    ["4321", "4321 4321"],
    ["nobody:daemon", "65534 1"],
  ])("%s has the ids %s, and no group of root", async (user, ids) => {
    await bench.runs(spec("echo $(id -u) $(id -G); exit 3", { options: { user } }));
    expect((await bench.firstLine(TASK)).text).toBe(ids);
    expect(await bench.hears(TASK, ["running", "exited"])).toMatchObject({ exitCode: 3 });
  });

  test.each(["no-such-user", "nobody:no-such-group", "--help", ":0", "4294967295"])(
    "%s is refused",
    async (user) => {
      const outcome = await bench.step({
        kind: "create",
        spec: spec("true", { options: { user } }),
      });
      expect(outcome).toMatchObject({ fault: { code: "engine-refused" } });
    },
  );

  test("is the first that gets its variables, because they can make root load its code", async () => {
    // With LD_DEBUG the loader makes a file for each process, which belongs to the process's user.
    const traces = mkdtempSync(join(tmpdir(), "orch-traces-"));
    onTestFinished(() => rmSync(traces, { recursive: true }));
    chmodSync(traces, 0o777);
    const environment = {
      LD_DEBUG: "libs",
      LD_DEBUG_OUTPUT: join(traces, "t"),
      ODD: "a='$b' *\nc",
    };
    await bench.runs(spec("exec sleep 1000", { options: { user: "4321" }, environment }));
    expect(await printed(null, 'echo "$ODD"; env | grep ^orch_')).toBe(environment.ODD);
    const owners = readdirSync(traces).map((name) => statSync(join(traces, name)).uid);
    expect([...new Set(owners)]).toEqual([4321]);
  });

  test("does not get the variables of the node during a copy", async () => {
    await bench.runs(spec("exec sleep 1000", { options: { user: "4321" } }));
    vi.stubEnv("TAR_OPTIONS", "--label=of-the-node");
    onTestFinished(() => void vi.unstubAllEnvs());
    const archive = await answerTo({ kind: "copy-from", path: "/etc/passwd" });
    expect(["root:", "of-the-node"].filter((text) => archive.includes(text))).toEqual(["root:"]);
  });

  test("cannot make root delete in a folder that it has put in place of its copies", () => {
    const planted = copiesFolder(dataDir);
    onTestFinished(() => rmSync(planted, { recursive: true, force: true }));
    mkdirSync(planted);
    chownSync(planted, 4321, 4321);
    removeCopies(dataDir);
    expect(existsSync(planted)).toBe(true);
  });

  test("has this user in checks and commands, and only this user can read its secrets", async () => {
    const source = join(dataDir, "secret");
    writeFileSync(source, "hidden", { mode: 0o444 });
    const files = [
      {
        kind: "secret",
        external: false,
        name: "key",
        version: 1,
        isFolder: false,
        target: "/run/key",
        uid: 0,
        gid: 0,
        mode: 0o444,
      },
    ] as const;
    const health = {
      test: ["CMD-SHELL", "test $(id -u) = 4321"],
      intervalMs: 50,
      timeoutMs: null,
      retries: null,
      startPeriodMs: null,
      startIntervalMs: null,
    };
    const own = spec("echo $ORCH_FILES; exec sleep 1000", {
      options: { user: "4321" },
      files,
      health,
    });
    await bench.does({ kind: "create", spec: own, sources: [source] });
    await bench.does({ kind: "start", task: TASK });
    await eventually("it is healthy", async () => (await bench.status(TASK))?.health === "healthy");
    expect(await printed(null, "echo $(id -u) $(cat $ORCH_FILES/run/key)")).toBe("4321 hidden");
    expect(await printed("4322:4321", "cat $ORCH_FILES/run/key")).toContain("Permission denied");
    const { text: copies } = await bench.firstLine(TASK);
    await bench.does({ kind: "remove", task: TASK });
    expect(existsSync(copies)).toBe(false);
  });
});
