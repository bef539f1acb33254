import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { Entry, Message } from "../../consensus/message.ts";
import { nodeId } from "../../state/ids.ts";
import { messageSchema } from "../../state/schemas/message.ts";
import { serviceSchema } from "../../state/schemas/services/service.ts";
import { TRANSITIONS } from "../../state/tasks/task.ts";
import { jsonSchemaOf, optionalFields } from "../../test/fixtures/from-schema.ts";
import { anyJson, anyMessage, anyRaft, JSON_KINDS, RAFT } from "../../test/fixtures/messages.ts";
import { schemaLines } from "../../test/releases/shapes.ts";
import type { NodeMessage } from "../core/message.ts";
import { decodeMessage, encodeMessage } from "./wire.ts";

function frameOf(value: unknown): Uint8Array {
  return new Uint8Array([2, ...new TextEncoder().encode(JSON.stringify(value))]);
}

describe("a message", () => {
  it.each(Object.keys(RAFT))("of Raft's kind %s is read as it was sent", async (kind) => {
    await fc.assert(
      fc.property(anyRaftOf(kind), (message) => {
        expect(decodeMessage(encodeMessage(message))).toEqual(message);
      }),
    );
  });

  it.each(Object.entries(JSON_KINDS))(
    "of kind %s is read as it was sent",
    async (_kind, arbitrary) => {
      await fc.assert(
        fc.property<[NodeMessage]>(arbitrary, (message) => {
          expect(decodeMessage(encodeMessage(message))).toEqual(message);
        }),
      );
    },
  );

  it.each(Object.keys(TRANSITIONS))("can report a task that is %s", (state) => {
    const report = {
      task: "1-0",
      state,
      healthy: null,
      pause: null,
      attempts: 1,
      isFailing: false,
      exitCode: null,
      message: "",
    };
    const message = {
      kind: "session-reports",
      session: 1,
      batch: 1,
      reports: [{ ...report, startedAtMs: null, finishedAtMs: null }],
    };
    expect(decodeMessage(frameOf(message))).toEqual(message);
  });

  it("has its own fields, even if it shares its member list with another message", () => {
    const seat = { holdsLog: true, votes: true };
    const member = { id: nodeId("a"), raftId: 1, name: "a", addresses: ["/sim/ä"], ...seat };
    const members = { whole: true, upsert: [member], gone: [nodeId("b")] };
    for (const session of [1, 2]) {
      const set: NodeMessage = {
        kind: "session-update",
        session,
        seq: session + 1,
        full: session === 1,
        tasks: { upsert: [], remove: [] },
        index: 7,
        featureLevel: 1,
        members,
        joinSecret: "secret",
      };
      expect(decodeMessage(encodeMessage(set))).toEqual(set);
    }
  });

  it("can be read from a part of a buffer, and does not refer to that buffer afterwards", () => {
    const entries = [{ term: 1, index: 1, kind: "normal", data: new Uint8Array([7, 8]) }] as const;
    const message: NodeMessage = {
      kind: "raft",
      clusterId: "c1",
      disk: DISK,
      message: {
        kind: "append",
        from: 1,
        to: 2,
        term: 1,
        prevIndex: 0,
        prevTerm: 0,
        commit: 0,
        entries,
      },
    };
    const frame = encodeMessage(message);
    const buffer = new Uint8Array([1, 2, 3, ...frame, 4, 5]);
    const read = decodeMessage(buffer.subarray(3, 3 + frame.length));
    buffer.fill(0);
    expect(read).toEqual(message);
  });

  it("keeps the order of its fields, and fields that only a later version knows", async () => {
    await fc.assert(
      fc.property(anyJson, (message) => {
        const turned = Object.fromEntries(Object.entries({ ...message, why: "new" }).toReversed());
        expect(JSON.stringify(decodeMessage(frameOf(turned)))).toBe(JSON.stringify(turned));
      }),
    );
  });
});

function anyRaftOf(kind: string): fc.Arbitrary<NodeMessage> {
  return anyRaft.filter((m) => m.kind === "raft" && m.message.kind === kind);
}

/** Checks the rules that every message must obey when it reaches the core. */
function isSound(message: NodeMessage): boolean {
  if (message.kind !== "raft") return true;
  const { message: m } = message;
  const numbers = Object.values(m).filter((value) => typeof value === "number");
  if (numbers.some((n) => !Number.isSafeInteger(n) || n < 0) || m.from < 1 || m.to < 1)
    return false;
  if (m.kind !== "append") return true;
  const terms = [m.prevTerm, ...m.entries.map(({ term }) => term), m.term];
  return (
    m.entries.every(
      ({ index }, i) => index === m.prevIndex + 1 + i && Number.isSafeInteger(index),
    ) && terms.every((term, i) => term >= (terms[i - 1] ?? 0))
  );
}

/**
 * Whether a frame does no harm. It must either be refused, or hold a valid message that does not
 * change when it is encoded and decoded again.
 */
function isHarmless(frame: Uint8Array): boolean {
  const read = decodeMessage(frame);
  if (read === null) return true;
  const again = decodeMessage(encodeMessage(read));
  return again !== null && isDeepStrictEqual(again, read) && isSound(read);
}

describe("a frame", () => {
  it("of random bytes does no harm", async () => {
    const junk = fc.tuple(fc.constantFrom(0, 1, 2, 3), fc.uint8Array({ maxLength: 200 }));
    await fc.assert(
      fc.property(junk, ([kind, rest]) => {
        expect(isHarmless(new Uint8Array([kind, ...rest]))).toBe(true);
      }),
      { numRuns: 1000 },
    );
  });

  it("that is cut off is refused", async () => {
    await fc.assert(
      fc.property(anyMessage, fc.nat(), (message, at) => {
        const frame = encodeMessage(message);
        expect(decodeMessage(frame.subarray(0, at % frame.length))).toBeNull();
      }),
      { numRuns: 500 },
    );
  });

  it("with bytes left over is refused", async () => {
    await fc.assert(
      fc.property(anyRaft, fc.nat(255), (message, byte) => {
        expect(decodeMessage(new Uint8Array([...encodeMessage(message), byte]))).toBeNull();
      }),
    );
  });

  it("with a flipped bit does no harm", async () => {
    await fc.assert(
      fc.property(anyMessage, fc.nat(), fc.nat(7), (message, at, bit) => {
        const frame = encodeMessage(message);
        const index = at % frame.length;
        frame[index] = (frame[index] ?? 0) ^ (1 << bit);
        expect(isHarmless(frame)).toBe(true);
      }),
      { numRuns: 2000 },
    );
  });

  it("with an own key __proto__ is refused, wherever the key is", async () => {
    await fc.assert(
      fc.property(anyJson, fc.nat(20), (message, at) => {
        let objects = 0;
        const poisoned = JSON.stringify(message, (_key, value: unknown) => {
          if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
          objects += 1;
          return objects - 1 === at ? { ...value, ["__proto__"]: "x" } : value;
        });
        fc.pre(objects > at);
        expect(decodeMessage(frameOf(JSON.parse(poisoned)))).toBeNull();
      }),
    );
  });

  it.each([
    ["without a kind", new Uint8Array()],
    ["of an unknown kind", new Uint8Array([3, 123, 125])],
    ["that is not UTF-8", new Uint8Array([2, 0x22, 0xff, 0x22])],
    [
      "with a message of Raft in JSON",
      frameOf({ kind: "raft", clusterId: "c1", message: { kind: "vote" } }),
    ],
    ["with an unknown message", frameOf({ kind: "session-party", session: 1 })],
    ["with a message named like a property of every object", frameOf({ kind: "constructor" })],
    ["with null", frameOf(null)],
    ["with a list", frameOf([])],
  ])("%s is refused", (_what, frame) => {
    expect(decodeMessage(frame)).toBeNull();
  });
});

const DISK = { start: 7, write: 9 };

function appended(changes: object, ...terms: readonly number[]): NodeMessage | null {
  const entries = terms.map((term, i): Entry => ({
    term,
    index: 8 + i,
    kind: "normal",
    data: new Uint8Array(),
  }));
  const message: Message = {
    kind: "append",
    from: 1,
    to: 2,
    term: 5,
    prevIndex: 7,
    prevTerm: 3,
    commit: 1,
    entries,
    ...changes,
  };
  return decodeMessage(encodeMessage({ kind: "raft", clusterId: "c1", disk: DISK, message }));
}

describe("entries", () => {
  it("whose terms rise, at most to the leader's term, are read", () => {
    expect(appended({}, 3, 4, 4, 5)).not.toBeNull();
  });

  it.each<[string, object, number[]]>([
    ["fall", {}, [4, 3]],
    ["begin below the term of the entry before them", {}, [2]],
    ["exceed the leader's term", {}, [5, 6]],
    ["follow an entry above the leader's term", { prevTerm: 6 }, []],
  ])("whose terms %s are refused", (_what, changes, terms) => {
    expect(appended(changes, ...terms)).toBeNull();
  });

  it("have no gaps, because their indexes are counted from the entry before them", () => {
    const gap = { term: 5, index: 99, kind: "normal", data: new Uint8Array() };
    const read = appended({ entries: [gap] });
    expect(read).toMatchObject({ message: { entries: [{ index: 8 }] } });
    expect(appended({ prevIndex: Number.MAX_SAFE_INTEGER - 1 }, 5)).not.toBeNull();
    expect(appended({ prevIndex: Number.MAX_SAFE_INTEGER }, 5)).toBeNull();
  });

  it.each([
    ["without a sender", { from: 0 }],
    ["without a receiver", { to: 0 }],
    ["with a fractional term", { term: 5.5 }],
    ["with a negative term", { term: -1, prevTerm: -1 }],
    ["with a commit index that is not a number", { commit: Number.NaN }],
    ["with an index above the safe integers", { prevIndex: 2 ** 53 }],
  ])("%s are refused", (_what, changes) => {
    expect(appended(changes)).toBeNull();
  });
});

/** Fields that may have any content. They are maps with any keys, or values of any type. */
const FREE: ReadonlySet<string> = new Set([
  ..."environment labels options details body annotations storageOpt sysctls ulimits".split(" "),
  ..."driverOptions endpointOptions reserved".split(" "),
]);

type Path = readonly string[];

/** The paths of all fields of a value. Does not descend into the fields in `FREE`. */
function pathsOf(value: unknown, path: Path = []): Path[] {
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]): Path[] => {
    if (key === "body") return [];
    const here = [...path, key];
    // Only the options of a service have known names. Drivers have options with any names.
    const isFree = FREE.has(key) || (key === "options" && !Object.hasOwn(value, "stopGraceMs"));
    return isFree ? [here] : [here, ...pathsOf(inner, here)];
  });
}

/**
 * Returns a copy in which `change` has replaced the field at the path. If `change` returns
 * undefined, the copy does not have the field.
 */
function changed(
  value: unknown,
  [key = "", ...rest]: Path,
  change: (old: unknown) => unknown,
): unknown {
  const inner: unknown = Reflect.get(Object(value), key);
  const next = rest.length === 0 ? change(inner) : changed(inner, rest, change);
  if (Array.isArray(value))
    return value.map((item: unknown, i) => (String(i) === key ? next : item));
  return { ...Object(value), [key]: next };
}

/** Returns a value of the wrong type for the field that holds `value`. */
function wrong(value: unknown): unknown {
  return typeof value === "object" && value !== null ? 0.5 : { odd: true };
}

describe("a field", () => {
  const withPath = anyJson.chain((message) =>
    fc.tuple(fc.constant(message), fc.constantFrom(...pathsOf(message))),
  );

  it("with a value of a wrong type, however deep, makes the message invalid", async () => {
    await fc.assert(
      fc.property(withPath, ([message, path]) => {
        expect(decodeMessage(frameOf(changed(message, path, wrong)))).toBeNull();
      }),
      { numRuns: 3000 },
    );
  });

  /** The fields of a service that only a few services have. */
  const optional = optionalFields(jsonSchemaOf(serviceSchema));
  const OPTIONAL_OF_DATA =
    /(?:facts\.volumes|command\.(?:caller|cause|paths|volumes(?:\.\d+\.cause)?)|container\.(?:volumesSinceMs|swarm))$/;
  const OPTIONAL_OF_SCHEDULING =
    /(?:\.hasVolumes|\.containerId|facts\.(?:devices|gpuUse))$|command\.replicas\./;
  const lines = new Set(schemaLines("", messageSchema, 5));
  /** The fields that came with level 5 and are not required, each after the name of its parent. */
  const optionalOfLevel5 = new Set(
    [...lines.difference(new Set(schemaLines("", messageSchema, 4)))]
      .flatMap((line) => /^(\S+): /.exec(line)?.[1] ?? [])
      .filter((place) => !lines.has(`${place} is required`))
      .map((place) =>
        place
          .replaceAll(/<.*?>|\[\]/g, "")
          .split(".")
          .slice(-2)
          .join("."),
      ),
  );
  const OPTIONAL_OF_OBJECTS = /\.(?:engineVersion|hardware)$|command\.(?:labels|network\.(?!name))/;
  const OPTIONAL_OF_OVERLAY = /(?:overlay(?:Seq|Range|\.sharesMachine)?|\.takenPorts|\.isIngress)$/;
  const OPTIONAL_OF_LEVEL_4 =
    /(?:facts\.(?:oomKill|composeProjects)|reports\.\d+\.wasCutOff|upsert\.\d+\.progressDeadlineMs|container\.confinement|isRestarting|restartTasks|command\.unready)$/;

  it("that is missing, however deep, makes the message invalid", async () => {
    await fc.assert(
      fc.property(withPath, ([message, path]) => {
        // Skip `tasks`, because a session update may leave it out. A job may
        // leave out `contents`.
        fc.pre(path.join() !== "tasks" && path.at(-1) !== "contents");
        // The fields of a later feature level are optional.
        fc.pre(
          !/\.(?:anonymous|hadAnonymous|usedAnonymous)$|command\.ignoreFound$/.test(path.join(".")),
        );
        fc.pre(
          !/(?:upsert\.\d+\.(?:startsOnce|probe|active)|\.(?:listens|isCheck)|command\.(?:replaces|guessed))$/.test(
            path.join("."),
          ),
        );
        fc.pre(!/(?:command\.login|\.holders|[pP]in\.content)$/.test(path.join(".")));
        fc.pre(
          !/(?:reports\.\d+\.(?:code|isActive)|command\.stamp(?:\.\w+)?)$/.test(path.join(".")),
        );
        fc.pre(!OPTIONAL_OF_DATA.test(path.join(".")));
        fc.pre(!OPTIONAL_OF_OBJECTS.test(path.join(".")));
        fc.pre(!OPTIONAL_OF_OVERLAY.test(path.join(".")));
        const names = path.filter((key) => !/^\d+$/.test(key));
        fc.pre(!optionalOfLevel5.has(names.slice(-2).join(".")));
        fc.pre(!OPTIONAL_OF_LEVEL_4.test(path.join(".")));
        fc.pre(!OPTIONAL_OF_SCHEDULING.test(path.join(".")));
        fc.pre(!/(?:facts\.(?:bootId|isShuttingDown)|isHandedOver|rebootOf)$/.test(path.join(".")));
        const isOfService = path.includes("container") || path.includes("services");
        fc.pre(!isOfService || !optional.has(path.at(-1) ?? ""));
        // If an item of a list is undefined, JSON has null in its place.
        expect(decodeMessage(frameOf(changed(message, path, () => undefined)))).toBeNull();
      }),
      { seed: 1983080990, numRuns: 3000 },
    );
  });

  it("that holds a count must be a safe integer", () => {
    for (const session of [1.5, -1, 2 ** 53, "1"]) {
      expect(decodeMessage(frameOf({ kind: "session-removed", session, left: true }))).toBeNull();
    }
    const infinite = new TextEncoder().encode('{"kind":"session-removed","session":1e999}');
    expect(decodeMessage(new Uint8Array([2, ...infinite]))).toBeNull();
  });
});

it.each([
  [10, true],
  [10_000, false],
])("a report with %d levels in a field that no schema checks is read: %s", (depth, isRead) => {
  const later = "[".repeat(depth) + "]".repeat(depth);
  const json = `{"kind":"session-reports","session":1,"batch":1,"reports":[],"later":${later}}`;
  expect(decodeMessage(Buffer.from(`\u0002${json}`)) !== null).toBe(isRead);
});
