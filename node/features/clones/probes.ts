import type { TaskView } from "../../../contract/tasks.ts";
import { pause } from "../../../io/waits.ts";
import { type ChannelOutput, decodeOutput, encodeInput } from "../../../lib/channel.ts";
import { messageOf, OrchError } from "../../../lib/errors.ts";
import type { ChannelRequest } from "../../../runtime/engine.ts";
import type { TaskLogs } from "../output/task-logs.ts";
import type { OpenChannel } from "../streams/task-channels.ts";
import type { TaskPorts } from "../streams/task-ports.ts";

/* Asks a task questions through its node, so that it needs no port and no route. */

const LIMIT_MS = { question: 20_000, command: 600_000 } as const;
const KEPT_CHARACTERS = 4_000;

export interface TaskAccess {
  readonly open: OpenChannel;
  readonly logs: TaskLogs;
  readonly listenersOf: TaskPorts;
}

interface Page {
  readonly port: number;
  readonly domain: string;
  readonly path: string;
  readonly stripsPrefix?: true | undefined;
}

/** None of these throws. Null means that there was no answer. */
export interface Probes {
  ports(task: TaskView): Promise<readonly number[] | null>;
  status(task: TaskView, page: Page): Promise<number | null>;
  exec(
    task: TaskView,
    command: readonly string[],
  ): Promise<{ readonly code: number | null; readonly output: string }>;
  lastLines(task: TaskView): Promise<string>;
}

export function probesOf({ open, logs, listenersOf }: TaskAccess, signal: AbortSignal): Probes {
  const within = (limitMs: number): AbortSignal =>
    AbortSignal.any([signal, AbortSignal.timeout(limitMs)]);
  return {
    ports: async (task) => (await listenersOf([task], LIMIT_MS.question))[0]?.ports ?? null,
    status: async (task, page) => {
      const request = { kind: "connect", port: page.port } as const;
      const answer = talk(open, task, request, requestText(page), within(LIMIT_MS.question));
      let head = "";
      try {
        for await (const output of answer) {
          head += textOf(output);
          if (head.length >= "HTTP/1.1 200".length) break;
        }
      } catch {
        return null;
      }
      return Number(/^HTTP\/1\.\d (\d{3})/.exec(head)?.[1]) || null;
    },
    exec: async (task, command) => {
      const plain = { environment: [], user: null, workingDir: null, terminal: null };
      const request = { kind: "exec", command, ...plain } as const;
      let output = "";
      try {
        for await (const each of talk(open, task, request, null, within(LIMIT_MS.command))) {
          if (each.kind === "exit") return { code: each.code, output };
          output = (output + textOf(each)).slice(-KEPT_CHARACTERS);
        }
      } catch (error) {
        output += `\n${messageOf(error)}`;
      }
      return { code: null, output };
    },
    lastLines: (task) => {
      const options = { follow: false, tail: 10, since: null };
      return Array.fromAsync(logs(task, options, within(LIMIT_MS.question))).then(
        (lines) => lines.map(({ text }) => text).join("\n"),
        () => "",
      );
    },
  };
}

function requestText({ domain, path, stripsPrefix }: Page): string {
  const headers = [`Host: ${domain.replace("*", "www")}`, "User-Agent: orch-probe"];
  const lines = [`GET ${stripsPrefix ? "/" : path} HTTP/1.1`, ...headers, "Connection: close"];
  return [...lines, "X-Forwarded-Proto: https", "", ""].join("\r\n");
}

function textOf(output: ChannelOutput): string {
  return "data" in output ? Buffer.from(output.data).toString() : "";
}

/** After a text, the input stays open, because many servers take its end for a lost client. */
async function* talk(
  open: OpenChannel,
  task: TaskView,
  request: ChannelRequest,
  text: string | null,
  limit: AbortSignal,
): AsyncIterable<ChannelOutput> {
  const ended = new AbortController();
  const signal = AbortSignal.any([limit, ended.signal]);
  async function* input(): AsyncIterable<Uint8Array> {
    yield encodeInput(text ? { kind: "stdin", data: Buffer.from(text) } : { kind: "stdin-end" });
    await pause(LIMIT_MS.command, signal);
  }
  try {
    for await (const message of open(task, request, input(), signal)) {
      const output = decodeOutput(message, JSON.parse);
      if (output.kind === "fault") throw new OrchError(output.fault);
      yield output;
    }
  } finally {
    ended.abort();
  }
}
