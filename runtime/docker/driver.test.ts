import { describe, expect, test } from "vitest";
import type { TaskId } from "../../state/ids.ts";
import { taskId } from "../../state/ids.ts";
import { specOf } from "../../test/compliance/engine.ts";
import type { ContainerStatus } from "../engine.ts";
import { parseStat } from "../process/shim.ts";
import { engineAddresses } from "./address.ts";
import { textOf } from "./client.ts";
import { demultiplex } from "./logs.ts";
import { createOptions, isBroken, isTransient, refusal, statusFrom, TASK_LABEL } from "./spec.ts";
import { LastStatuses } from "./status/last-statuses.ts";
import { parseEvent } from "./status/events.ts";

const TASK = taskId("1-0");

function frame(stream: number, text: string): Buffer {
  const body = Buffer.from(text);
  const header = Buffer.from([stream, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(body.length, 4);
  return Buffer.concat([header, body]);
}

function status(
  state: ContainerStatus["state"],
  startedAtMs: number | null,
  task: TaskId = TASK,
): ContainerStatus {
  return {
    task,
    state,
    exitCode: null,
    message: "",
    health: null,
    startedAtMs,
    finishedAtMs: null,
  };
}

function isWhole(value: number | null): boolean {
  return value === null || Number.isSafeInteger(value);
}

describe("the addresses of engines", () => {
  test("DOCKER_HOST is the only address if it is set", () => {
    expect(engineAddresses({ DOCKER_HOST: "unix:///x/y.sock", HOME: "/root" })).toEqual([
      { kind: "socket", path: "/x/y.sock" },
    ]);
    expect(engineAddresses({ DOCKER_HOST: "tcp://10.0.0.1:2375" })).toEqual([
      { kind: "tcp", host: "10.0.0.1", port: 2375, certFolder: null },
    ]);
    expect(
      engineAddresses({ DOCKER_HOST: "tcp://h", DOCKER_TLS_VERIFY: "1", DOCKER_CERT_PATH: "/c" }),
    ).toEqual([{ kind: "tcp", host: "h", port: 2376, certFolder: "/c" }]);
  });

  test("an invalid DOCKER_HOST is quoted in the error", () => {
    expect(() => engineAddresses({ DOCKER_HOST: "ssh://me@host" })).toThrow("ssh://me@host");
  });

  test("without DOCKER_HOST, Docker's sockets come before Podman's", () => {
    const addresses = engineAddresses({ HOME: "/h", XDG_RUNTIME_DIR: "/r" });
    expect(addresses.map((address) => (address.kind === "socket" ? address.path : ""))).toEqual([
      "/var/run/docker.sock",
      "/r/docker.sock",
      "/h/.docker/run/docker.sock",
      "/run/podman/podman.sock",
      "/r/podman/podman.sock",
    ]);
  });
});

describe("the status of a container", () => {
  const state = {
    Status: "exited",
    Running: false,
    Paused: false,
    Restarting: false,
    OOMKilled: false,
    Dead: false,
    Pid: 0,
    ExitCode: 0,
    Error: "",
    StartedAt: "2026-01-02T03:04:05.678901234Z",
    FinishedAt: "2026-01-02T03:04:06Z",
  };

  test("has null for times that the engine does not know, and an exit code only after an exit", () => {
    expect(
      statusFrom(TASK, { ...state, Status: "created", StartedAt: "0001-01-01T00:00:00Z" }),
    ).toEqual({
      task: TASK,
      state: "created",
      exitCode: null,
      message: "",
      health: null,
      startedAtMs: null,
      finishedAtMs: null,
    });
    expect(statusFrom(TASK, { ...state, Status: "running" })).toMatchObject({
      state: "running",
      finishedAtMs: null,
    });
    const exited = statusFrom(TASK, { ...state, ExitCode: 3 });
    expect(exited).toMatchObject({ state: "exited", exitCode: 3, message: "" });
    expect(exited.startedAtMs).toBe(Date.UTC(2026, 0, 2, 3, 4, 5, 678));
  });

  const failed = { ExitCode: 7, Output: "\u001b[31mno\nanswer\u001b[0m" };
  test.each([
    [undefined, null, ""],
    [{ Status: "none", FailingStreak: 0, Log: [] }, null, ""],
    [{ Status: "", FailingStreak: 0, Log: null }, null, ""],
    [{ Status: "starting", FailingStreak: 1, Log: [failed] }, "starting", ""],
    [{ Status: "healthy", FailingStreak: 1, Log: [failed] }, "healthy", ""],
    [
      { Status: "unhealthy", FailingStreak: 3, Log: [failed] },
      "unhealthy",
      "exit code 7: «no answer»",
    ],
  ])("reads the health %j", (health, expected, message) => {
    const running = { ...state, Status: "running", Health: health };
    expect(statusFrom(TASK, running)).toMatchObject({ health: expected, message });
    const exited = statusFrom(TASK, { ...running, Status: "exited" });
    expect(exited.health).toBe(null);
  });

  test.each([
    [{ ExitCode: 137, OOMKilled: true }, "out of memory"],
    [{ ExitCode: 137 }, "killed by SIGKILL"],
    [{ ExitCode: 128, Error: "no such device" }, "no such device"],
  ])("for %j says: %s", (change, message) => {
    expect(statusFrom(TASK, { ...state, ...change }).message).toBe(message);
  });
});

describe("whatever figures the engine reports", () => {
  const FIGURES = [
    0,
    3,
    -1,
    1.5,
    1e300,
    2 ** 53,
    "7",
    "",
    "1.5",
    "1e300",
    "many",
    null,
    true,
    {},
    [],
  ];

  test.each([...FIGURES, undefined])("an exit with %j has safe integers", (figure) => {
    const inspected = { Status: "exited", ExitCode: figure, StartedAt: figure, FinishedAt: figure };
    const { exitCode, startedAtMs, finishedAtMs } = statusFrom(TASK, inspected);
    expect([exitCode, startedAtMs, finishedAtMs].filter((each) => !isWhole(each))).toEqual([]);
    const Attributes = { [TASK_LABEL]: TASK, exitCode: figure };
    const line = JSON.stringify({ Action: "die", time: figure, Actor: { ID: "c", Attributes } });
    const event = parseEvent(line);
    expect(event).toMatchObject({ task: TASK, exitCode });
    expect(event?.timeMs).toSatisfy(isWhole);
  });

  test("an exit code that cannot be read is unknown, and not a success", () => {
    const codes = [0, "0", null, "", 0.5, false, undefined].map(
      (ExitCode) => statusFrom(TASK, { Status: "exited", ExitCode }).exitCode,
    );
    expect(codes).toEqual([0, 0, null, null, null, null, null]);
  });

  test("the time of an event may be a fraction of a second", () => {
    const Actor = { ID: "c", Attributes: { [TASK_LABEL]: TASK } };
    const line = JSON.stringify({ Action: "die", time: 1_734_543_242.1234, Actor });
    expect(parseEvent(line)?.timeMs).toBe(1_734_543_242_123);
  });
});

describe("a step that the engine refuses", () => {
  test.each([
    "driver failed programming external connectivity on endpoint x (0b): Bind for 127.0.0.1:8080 failed: port is already allocated",
    "driver failed programming external connectivity on endpoint x (0b): Error starting userland proxy: listen tcp4 0.0.0.0:8080: bind: address already in use",
    "failed to set up container networking: driver failed programming external connectivity on endpoint x: failed to bind host port for 0.0.0.0:8080:172.17.0.2:80/tcp: address already in use",
    "failed to bind host port 0.0.0.0:8080/tcp: address already in use",
    "rootlessport listen tcp 0.0.0.0:8080: bind: address already in use",
    "cannot listen on the TCP port: listen tcp4 127.0.0.1:8080: bind: address already in use",
    "driver failed programming external connectivity: Bind for [::]:8080 failed: port is already allocated",
  ])("names the port from: %s", (text) => {
    expect(refusal("Cannot start x", text, TASK)).toMatchObject({
      code: "engine-refused",
      details: { port: 8080 },
    });
  });

  test.each(["no space left on device", "disk quota exceeded"])(
    "%s is no fault of the file",
    (text) => {
      const { hint } = refusal("Cannot create x", `mkdir /var/lib/docker/a: ${text}`, TASK);
      expect(hint).toMatch(/^Free some space/);
    },
  );

  test("quotes the engine's message", () => {
    const error = Object.assign(new Error("(HTTP code 400) bad parameter - x"), {
      json: { message: "no such path " },
    });
    expect(refusal("Cannot start x", textOf(error), TASK).message).toBe(
      "Cannot start x: no such path",
    );
  });

  test.each([
    [null, "connect ECONNREFUSED", true],
    [503, "", true],
    [500, "daemon is shutting down", true],
    [500, "OCI runtime create failed", false],
    [404, "no such image", false],
  ])("with status %s and the message %j is tried again: %s", (code, text, passes) => {
    expect(isTransient(code, text)).toBe(passes);
  });
});

test("a container has limits without swap, volumes named after its job, and all ports", () => {
  const options = createOptions(
    {
      ...specOf({ image: "nginx", commands: { forever: ["serve"] } }, TASK),
      image: "nginx",
      limits: { cpuMilli: 1_500, memoryMib: 64 },
      volumes: [
        {
          kind: "named",
          name: "data",
          target: "/data",
          readOnly: true,
          driver: null,
          shared: false,
        },
        { kind: "tmpfs", target: "/tmp", sizeMib: 8 },
      ],
      ports: [
        { container: 80, host: 8_080, protocol: "tcp" },
        { container: 80, host: 8_081, protocol: "tcp" },
      ],
    },
    { clusterId: "c", nodeId: "n", raftId: 1, host: "h", folder: "/f" },
  );
  const { HostConfig: host } = options;
  expect(host).toMatchObject({
    NanoCpus: 1_500_000_000,
    Memory: 67_108_864,
    MemorySwap: 67_108_864,
  });
  expect(host?.RestartPolicy).toEqual({ Name: "no" });
  expect(host?.Mounts).toMatchObject([
    { Type: "volume", Source: "shop_data", ReadOnly: true },
    { Type: "tmpfs", TmpfsOptions: { SizeBytes: 8_388_608 } },
  ]);
  expect(host?.PortBindings).toEqual({
    "80/tcp": [
      { HostIp: "127.0.0.1", HostPort: "8080" },
      { HostIp: "127.0.0.1", HostPort: "8081" },
    ],
  });
});

describe("the output stream of the engine", () => {
  const stamp = "2026-01-02T03:04:05.000000001Z";
  const whole = Buffer.concat([
    frame(1, `${stamp} grüße\n${stamp} \n`),
    frame(2, `${stamp} bad`),
    frame(1, `${stamp} two words\n`),
    frame(2, " news\n"),
    frame(1, `${stamp} unfinished`),
  ]);
  const expected = [
    "stdout grüße",
    "stdout ",
    "stdout two words",
    "stderr bad news",
    "stdout unfinished",
  ];

  test("has long lines in one piece, although the engine splits them", async () => {
    for (const parts of [2, 3, 400]) {
      const text = "grüße \u{1F600}".repeat(parts * 1_100).trimEnd();
      const bytes = Buffer.from(`${text}\n`);
      const frames: Buffer[] = [];
      // The engine cuts after 16 KiB, also in the middle of a character.
      for (let at = 0; at < bytes.length; at += 16_384) {
        const content = Buffer.concat([Buffer.from(`${stamp} `), bytes.subarray(at, at + 16_384)]);
        frames.push(Buffer.from([1, 0, 0, 0, 0, 0, 0, 0]), content);
        frames.at(-2)?.writeUInt32BE(content.length, 4);
      }
      const lines: string[] = [];
      for await (const line of demultiplex(frames)) lines.push(line.text);
      expect(lines.length).toBe(1);
      expect(lines[0] === text, `${parts} parts`).toBe(true);
    }
  });

  test("is split into the same lines for every chunk size", async () => {
    for (let size = 1; size <= whole.length; size++) {
      const chunks: Buffer[] = [];
      for (let at = 0; at < whole.length; at += size) chunks.push(whole.subarray(at, at + size));
      const lines: string[] = [];
      for await (const line of demultiplex(chunks)) lines.push(`${line.stream} ${line.text}`);
      expect(lines, `cut every ${size} bytes`).toEqual(expected);
    }
  });
});

describe("the last status of a task", () => {
  test("changes only once per event, in the order of runs", () => {
    const lastStatuses = new LastStatuses();
    const seen = [
      status("created", null),
      status("running", 10),
      status("running", 10),
      status("exited", 10),
      status("exited", 10),
      status("running", 10),
      status("running", 20),
      status("exited", 10),
      status("exited", 20),
      status("gone", 20),
      status("gone", 20),
    ];
    expect(seen.map((one) => lastStatuses.update(one))).toEqual([
      true,
      true,
      false,
      true,
      false,
      false,
      true,
      false,
      true,
      true,
      false,
    ]);
  });
});

test("a run is reported even if the engine's clock was set back before it", () => {
  const lastStatuses = new LastStatuses();
  const seen = [
    status("running", 9_000),
    status("exited", 9_000),
    status("running", 5_000),
    status("exited", 9_000),
    status("exited", 5_000),
  ];
  expect(seen.map((one) => lastStatuses.update(one))).toEqual([true, true, true, false, true]);
});

test("the start time of a process is found after any program name", () => {
  const rest = Array.from({ length: 40 }, (_, index) => String(index + 4)).join(" ");
  expect(parseStat(`77 (a) b (c)) S ${rest}`)).toEqual({
    dead: false,
    group: "5",
    startTicks: "22",
  });
  expect(parseStat(`77 (sh) Z ${rest}`)).toMatchObject({ dead: true, startTicks: "22" });
  expect(parseStat("77 (sh)")).toBeNull();
});

test.each([
  ["RWLayer of container 4f2 is unexpectedly nil", true],
  ["error creating overlay mount to /var/lib/docker/overlay2/4f2/merged: invalid argument", true],
  ["failed to set up container networking: network 9c1 not found", true],
  ["error creating overlay mount to /var/lib/docker/4f2/merged: no space left on device", false],
  ["Bind for 0.0.0.0:80 failed: port is already allocated", false],
  ["bind source path does not exist: /mnt/nas", false],
])("a container is given up only if it is damaged: %s", (text, isGivenUp) => {
  expect(isBroken(text)).toBe(isGivenUp);
});
