import { expect, it } from "vitest";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { idOf } from "../../test/fixtures/cluster.ts";
import { Messenger } from "./messenger.ts";
import { decodeMessage } from "./wire.ts";

function receive(...messages: object[]): { read: unknown[]; sent: unknown[]; lines: string[] } {
  const [sent, lines]: [unknown[], string[]] = [[], []];
  const messenger = new Messenger({
    send: (to, frame) => sent.push([to, decodeMessage(frame)]),
    featureLevel: () => FEATURE_LEVEL,
    self: "Node a (orch 0.2.0)",
    log: (line) => lines.push(line),
  });
  const frames = messages.map((message) => Buffer.from(`\u0002${JSON.stringify(message)}`));
  return { read: frames.map((frame) => messenger.read(idOf("b"), frame)), sent, lines };
}

function refusal(text: string): object {
  const fault = { code: "too-old", message: expect.stringContaining(text) };
  return { kind: "forwarded", id: 7, outcome: { response: { fault } } };
}

it.for([
  { kind: "write", key: "k", command: { kind: "teleport" } },
  { kind: "read", query: { kind: "weather" }, stale: false },
  { kind: "dance" },
  null,
])("answers the unknown request %j, and logs its sender once", (request) => {
  const message = { kind: "forward", id: 7, since: 0, request };
  const { read, sent, lines } = receive(message, message);
  const answer = [idOf("b"), refusal("Node a (orch 0.2.0) cannot read the request")];
  expect(read).toEqual([null, null]);
  expect(sent).toMatchObject([answer, answer]);
  expect(lines).toEqual([expect.stringContaining(idOf("b"))]);
});

it("ends the wait for an answer that it cannot read", () => {
  const { read, sent } = receive({ kind: "forwarded", id: 7, outcome: { kind: "postponed" } });
  expect(read).toMatchObject([refusal("may have been done")]);
  expect(sent).toEqual([]);
});

it("takes only a level that is too high from an update that it cannot read", () => {
  const update = { kind: "session-update", session: 1, seq: 1, full: true, index: 1, tasks: "new" };
  const featureLevel = FEATURE_LEVEL + 1;
  const { read } = receive({ ...update, featureLevel }, { ...update, featureLevel: FEATURE_LEVEL });
  expect(read).toMatchObject([{ kind: "session-update", featureLevel }, null]);
  expect(read[0]).not.toHaveProperty("tasks");
});
