import { randomBytes } from "node:crypto";
import { afterEach, describe, expect, test, vi } from "vitest";
import { OrchError, fault } from "../../lib/errors.ts";
import type { Network, NetworkHandlers } from "../../node/core/ports/network.ts";
import { CLUSTER_SECRETS } from "../fixtures/secrets.ts";
import type { NodeId } from "../../state/ids.ts";

/** How the tests create networks of one implementation of the Network port. */
export interface NetworkMaker {
  /** Starts a network that has a new identity and knows no other node. */
  readonly create: (events: NetworkHandlers) => Promise<Network>;
}

export interface NetworkRecorder extends NetworkHandlers {
  readonly frames: { readonly from: NodeId; readonly text: string }[];
  readonly up: NodeId[];
  readonly lost: NodeId[];
  readonly copies: { readonly by: NodeId; readonly address: string }[];
  readonly dialable: { readonly peer: NodeId; readonly dialable: boolean }[];
  readonly gossip: { readonly from: NodeId; readonly text: string }[];
  /** The member lists that this network received from unknown members. */
  readonly memberLists: { readonly by: NodeId; readonly list: string }[];
  /** The members that told this node that it was removed. */
  readonly removedBy: NodeId[];
}

const patient = { timeout: 20_000, interval: 10 };

/**
 * Handlers that record every call. `onBulk` and `onJoin` replace the default answers to requests.
 */
export function recorder(
  onBulk?: NetworkHandlers["onBulk"],
  onJoin?: NetworkHandlers["onJoin"],
): NetworkRecorder {
  const frames: { from: NodeId; text: string }[] = [];
  const up: NodeId[] = [];
  const lost: NodeId[] = [];
  const dialable: { peer: NodeId; dialable: boolean }[] = [];
  const copies: { by: NodeId; address: string }[] = [];
  const gossip: { from: NodeId; text: string }[] = [];
  const memberLists: { by: NodeId; list: string }[] = [];
  const removedBy: NodeId[] = [];
  return {
    frames,
    up,
    lost,
    dialable,
    copies,
    gossip,
    memberLists,
    removedBy,
    onFrame: (from, frame) => void frames.push({ from, text: Buffer.from(frame).toString() }),
    onPeerUp: (peer) => void up.push(peer),
    onPeerLost: (peer) => void lost.push(peer),
    onCopy: (by, address) => void copies.push({ by, address }),
    onDialable: (peer, is) => void dialable.push({ peer, dialable: is }),
    onGossip: (from, payload) => void gossip.push({ from, text: Buffer.from(payload).toString() }),
    onBulk:
      onBulk ??
      (() => {
        throw new OrchError(
          fault("not-found", "There is nothing to send", "Ask for something else."),
        );
      }),
    onChannel: echo,
    onJoin:
      onJoin ??
      ((joiner, hello) =>
        Promise.resolve(Buffer.from(`${joiner} ${Buffer.from(hello).toString()}`))),
    onMemberQuery: (asker) => Buffer.from(`the members, for ${asker}`),
    onKnownMembers: (by, list) => void memberLists.push({ by, list: Buffer.from(list).toString() }),
    wasMember: () => false,
    isRemoved: () => false,
    onRemoved: (by) => void removedBy.push(by),
  };
}

/** Sends the request back, and then everything that the client sends. */
const echo: NetworkHandlers["onChannel"] = async function* (_from, request, input) {
  yield request;
  yield* input;
};

/** Yields one message, and then waits forever. */
async function* lastWords(): AsyncGenerator<Uint8Array> {
  yield Buffer.from("last");
  await new Promise(() => {});
}

/** Makes the networks members of one cluster, and connects them all with each other. */
export function introduce(networks: readonly Network[]): void {
  const members = new Set(networks.map((network) => network.self));
  for (const network of networks) {
    network.admit(members, CLUSTER_SECRETS);
    network.connect(
      networks
        .filter((other) => other !== network)
        .map((other) => ({ id: other.self, addresses: other.addresses() })),
    );
  }
}

/** Reads a bulk answer to its end, and returns its chunks as text. */
export async function collect(
  chunks: AsyncIterable<Uint8Array>,
  onChunk?: (text: string) => void,
): Promise<string[]> {
  const all: string[] = [];
  for await (const chunk of chunks) {
    const text = Buffer.from(chunk).toString();
    all.push(text);
    onChunk?.(text);
  }
  return all;
}

function never(): AbortSignal {
  return new AbortController().signal;
}

function oneThenWait(onEnd: (why: string) => void): NetworkHandlers["onBulk"] {
  return async function* (_from, _request, signal) {
    yield Buffer.from("one");
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    onEnd("aborted");
  };
}

interface Member {
  readonly network: Network;
  readonly log: NetworkRecorder;
}

/** The tests that every implementation of the Network port must pass. */
export function networkCompliance(name: string, maker: NetworkMaker): void {
  describe(`network: ${name}`, () => {
    const open: Network[] = [];
    afterEach(async () => {
      await Promise.all(open.splice(0).map((network) => network.close()));
    });

    const member = async (log: NetworkRecorder = recorder()): Promise<Member> => {
      const network = await maker.create(log);
      open.push(network);
      return { network, log };
    };

    const mesh = async (count: number, log?: () => NetworkRecorder): Promise<Member[]> => {
      const members = await Promise.all(Array.from({ length: count }, () => member(log?.())));
      introduce(members.map(({ network }) => network));
      await vi.waitFor(() => {
        for (const one of members) expect(new Set(one.log.up).size).toBe(count - 1);
      }, patient);
      return members;
    };

    const pair = async (log?: () => NetworkRecorder): Promise<[Member, Member]> => {
      const [a, b] = await mesh(2, log);
      if (a === undefined || b === undefined) throw new Error("two members");
      return [a, b];
    };

    test("members receive whole frames, in the order in which each peer sent them", async () => {
      const members = await mesh(3);
      for (const { network } of members) {
        for (let i = 0; i < 200; i++) {
          for (const other of members) {
            if (other.network !== network)
              network.send(other.network.self, Buffer.from(`${i}`.repeat(1 + (i % 50))));
          }
        }
      }
      const expected = Array.from({ length: 200 }, (_, i) => `${i}`.repeat(1 + (i % 50)));
      await vi.waitFor(() => {
        for (const { log } of members) expect(log.frames.length).toBe(400);
      }, patient);
      for (const { network, log } of members) {
        for (const other of members) {
          if (other.network === network) continue;
          expect(
            log.frames.filter(({ from }) => from === other.network.self).map(({ text }) => text),
          ).toEqual(expected);
        }
      }
    });

    test("a frame may be empty, or some megabytes long", async () => {
      const [a, b] = await pair();
      a.network.send(b.network.self, new Uint8Array());
      a.network.send(b.network.self, Buffer.alloc(3 << 20, "x"));
      await vi.waitFor(
        () => expect(b.log.frames.map(({ text }) => text.length)).toEqual([0, 3 << 20]),
        patient,
      );
    });

    test("a frame to a peer that is not connected is dropped and counted", async () => {
      const [a] = await pair();
      const nonMember = await member();
      const before = a.network.counters().framesDropped;
      a.network.send(nonMember.network.self, Buffer.from("x"));
      expect(a.network.counters().framesDropped).toBe(before + 1);
    });

    test("the loss of a peer is reported once", async () => {
      const [a, b] = await pair();
      expect(a.network.isConnected(b.network.self)).toBe(true);
      await b.network.close();
      await vi.waitFor(() => expect(a.log.lost).toEqual([b.network.self]), patient);
      expect(a.network.isConnected(b.network.self)).toBe(false);
      expect(a.log.up).toEqual([b.network.self]);
    });

    test("a non-member can neither send nor receive anything", async () => {
      const [a, b] = await pair();
      const nonMember = await member();
      const all = new Set([a, b, nonMember].map(({ network }) => network.self));
      nonMember.network.admit(all, { ...CLUSTER_SECRETS, joinSecret: randomBytes(32) });
      nonMember.network.connect([{ id: a.network.self, addresses: a.network.addresses() }]);
      await vi.waitFor(
        () => expect(a.network.counters().nonMembersRefused).toBeGreaterThan(0),
        patient,
      );
      nonMember.network.send(a.network.self, Buffer.from("let me in"));
      nonMember.network.gossip(Buffer.from("let me in"));
      // Member `b` gossips after the non-member. So by the time the gossip of `b` arrives, the
      // non-member's gossip has already arrived or been refused.
      await vi.waitFor(() => {
        b.network.gossip(Buffer.from("member"));
        expect(a.log.gossip.length).toBeGreaterThan(0);
      }, patient);
      expect(a.log.up).toEqual([b.network.self]);
      expect(a.log.frames).toEqual([]);
      expect(a.log.gossip.filter(({ from }) => from === nonMember.network.self)).toEqual([]);
      expect(nonMember.log.up).toEqual([]);
      expect(nonMember.log.gossip).toEqual([]);
    });

    test("a removed member is disconnected", async () => {
      const [a, b] = await pair();
      a.network.admit(new Set([a.network.self]), CLUSTER_SECRETS);
      await vi.waitFor(() => expect(a.log.lost).toEqual([b.network.self]), patient);
      await vi.waitFor(() => expect(b.log.lost[0]).toBe(a.network.self), patient);
      b.network.send(a.network.self, Buffer.from("still here?"));
      expect(a.log.frames).toEqual([]);
    });

    test("gossip reaches every member, with its author", async () => {
      const members = await mesh(3);
      const missing = (): string[] =>
        members.flatMap(({ network, log }) =>
          members
            .filter((other) => other.network !== network)
            .filter(
              (other) =>
                !log.gossip.some(
                  ({ from, text }) => from === other.network.self && text === `from ${from}`,
                ),
            )
            .map((other) => `${network.self} has nothing from ${other.network.self}`),
        );
      await vi.waitFor(
        () => {
          for (const { network } of members) network.gossip(Buffer.from(`from ${network.self}`));
          expect(missing()).toEqual([]);
        },
        { timeout: 30_000, interval: 500 },
      );
      expect(
        members.flatMap(({ log }) =>
          log.gossip.filter(({ from, text }) => text !== `from ${from}`),
        ),
      ).toEqual([]);
    });

    test("bulk: everything that the handler yields arrives in order", async () => {
      const [a, b] = await pair(() =>
        recorder(async function* (from, request) {
          yield Buffer.from(`for ${from}: `);
          for (let i = 0; i < 3; i++) yield Buffer.from(`${Buffer.from(request).toString()}${i} `);
        }),
      );
      const got = await collect(a.network.bulk(b.network.self, Buffer.from("x"), never()));
      expect(got.join("")).toBe(`for ${a.network.self}: x0 x1 x2 `);
    });

    test("bulk: a fault of the handler arrives unchanged, after the chunks before it", async () => {
      const [a, b] = await pair(() =>
        recorder(async function* () {
          yield Buffer.from("first");
          await Promise.resolve();
          throw new OrchError(fault("not-found", "No such log", "Look elsewhere.", { path: "x" }));
        }),
      );
      const got: string[] = [];
      const reading = collect(a.network.bulk(b.network.self, Buffer.from("x"), never()), (text) =>
        got.push(text),
      );
      await expect(reading).rejects.toMatchObject({
        fault: {
          code: "not-found",
          message: "No such log",
          hint: "Look elsewhere.",
          details: { path: "x" },
        },
      });
      expect(got).toEqual(["first"]);
    });

    test("bulk: the handler's signal is aborted when the reader stops early", async () => {
      const aborted = Promise.withResolvers<string>();
      const [a, b] = await pair(() => recorder(oneThenWait((why) => aborted.resolve(why))));
      for await (const chunk of a.network.bulk(b.network.self, Buffer.from("x"), never())) {
        expect(Buffer.from(chunk).toString()).toBe("one");
        break;
      }
      expect(await aborted.promise).toBe("aborted");
    });

    test("bulk: a request ends when the caller aborts it, and when the peer is lost", async () => {
      const [a, b] = await pair(() => recorder(oneThenWait(() => {})));
      const control = new AbortController();
      const reading = collect(
        a.network.bulk(b.network.self, Buffer.from("x"), control.signal),
        () => control.abort(new Error("enough")),
      );
      await expect(reading).rejects.toThrow("enough");
      const cut = collect(
        a.network.bulk(b.network.self, Buffer.from("x"), never()),
        () => void b.network.close(),
      );
      await expect(cut).rejects.toMatchObject({ fault: { code: "unreachable" } });
    });

    test("channel: both ends send messages, and the client only after the first answer", async () => {
      const [a, b] = await pair();
      const order: string[] = [];
      async function* input(): AsyncGenerator<Uint8Array> {
        order.push("input is read");
        for (let i = 0; i < 3; i++) yield Buffer.from(String(i));
        await new Promise(() => {});
      }
      for await (const message of a.network.channel(
        b.network.self,
        Buffer.from("x"),
        input(),
        never(),
      )) {
        order.push(Buffer.from(message).toString());
        if (order.length === 5) break;
      }
      expect(order.toSorted()).toEqual(["0", "1", "2", "input is read", "x"]);
      expect(order.indexOf("input is read")).toBeLessThan(order.indexOf("0"));
    });

    test("channel: a client that stops reading stops the sender at both ends", async () => {
      const [a, b] = await pair();
      let sent = 0;
      async function* input(): AsyncGenerator<Uint8Array> {
        for (; sent < 500; sent++) yield Buffer.alloc(64 << 10);
      }
      const opened = a.network.channel(b.network.self, Buffer.from("x"), input(), never());
      const answers = opened[Symbol.asyncIterator]();
      await answers.next();
      await answers.next();
      let before = -1;
      // Each end may buffer a few MiB. After that, back pressure must stop the sender.
      await vi.waitFor(
        () => {
          const [last, now] = [before, sent];
          before = now;
          expect(now).toBe(last);
        },
        { timeout: 20_000, interval: 500 },
      );
      expect(sent).toBeLessThan(200);
      // The first echo was read above.
      let received = 1;
      while (received < 500 && (await answers.next()).done !== true) received += 1;
      expect(received).toBe(500);
      await answers.return?.(undefined);
    });

    test("channel: it ends when the peer is lost", async () => {
      const [a, b] = await pair();
      const cut = collect(
        a.network.channel(b.network.self, Buffer.from("x"), lastWords(), never()),
        (text) => void (text === "last" && b.network.close()),
      );
      await expect(cut).rejects.toMatchObject({ fault: { code: "unreachable" } });
    });

    test("bulk: a request to an unknown node fails as unreachable", async () => {
      const [a] = await pair();
      const other = await member();
      const reading = collect(a.network.bulk(other.network.self, Buffer.from("x"), never()));
      await expect(reading).rejects.toMatchObject({ fault: { code: "unreachable" } });
    });

    test("close is quick, can be called twice, and ends all events", async () => {
      const [a, b] = await pair();
      const startMs = performance.now();
      await Promise.all([a.network.close(), a.network.close()]);
      expect(performance.now() - startMs).toBeLessThan(2_000);
      const before = { frames: a.log.frames.length, lost: a.log.lost.length };
      b.network.send(a.network.self, Buffer.from("x"));
      a.network.send(b.network.self, Buffer.from("x"));
      a.network.gossip(Buffer.from("x"));
      a.network.connect([]);
      await vi.waitFor(() => expect(b.log.lost).toEqual([a.network.self]), patient);
      expect({ frames: a.log.frames.length, lost: a.log.lost.length }).toEqual(before);
    });
  });
}
