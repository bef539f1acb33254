import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { idOf } from "../../../test/fixtures/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import { MEMBER_CHANGES_KEPT } from "../timing.ts";
import type { Member, MemberDelta } from "../message.ts";
import { MemberHash } from "./member-hash.ts";
import { MemberList } from "./member-list.ts";

function memberList(): MemberList {
  return new MemberList({
    clusterId: "c1",
    node: idOf("a"),
    raftId: 1,
    peers: [],
    joinSecret: "s",
    memberSecret: "bWVtYmVy",
  });
}

function member(name: string, version = 0): Member {
  const addresses = [`/sim/${name}/${version}`];
  return { id: idOf(name), raftId: 1, name, addresses, holdsLog: false, votes: false };
}

/** Applies changes as the worker's side of a session does. */
function apply(list: readonly Member[], { whole, upsert, gone }: MemberDelta): Member[] {
  const known = new Map<NodeId, Member>(whole ? [] : list.map((each) => [each.id, each]));
  for (const id of gone) known.delete(id);
  for (const each of upsert) known.set(each.id, each);
  return [...known.values()].toSorted((a, b) => (a.id < b.id ? -1 : 1));
}

it("a member may speak under a later raft id than the list has, but not under an earlier one", () => {
  const known = memberList();
  known.learn([member("a"), { ...member("b"), raftId: 3 }], 1, 0);
  const allowed = [1, 2, 3, 4].filter((raftId) => known.maySpeakAs(idOf("b"), raftId));
  expect(allowed).toEqual([3, 4]);
});

describe("the changes of a member list", () => {
  it("lead from any earlier list to the present one", async () => {
    const lists = fc.array(
      fc.uniqueArray(fc.tuple(fc.constantFrom("a", "b", "c", "d", "e"), fc.nat(2)), {
        selector: ([name]) => name,
      }),
      { minLength: 1, maxLength: 12 },
    );
    await fc.assert(
      fc.property(lists, (drawn) => {
        const known = memberList();
        const seen: { revision: number; list: readonly Member[] }[] = [];
        for (const [index, names] of drawn.entries()) {
          const list = names.map(([name, version]) => member(name, version));
          known.learn(apply([], { whole: true, upsert: list, gone: [] }), index, 0);
          seen.push({ revision: known.revision, list: known.members });
        }
        for (const { revision, list } of seen) {
          const change = known.deltaSince(revision);
          if (change === null) throw new Error("The changes since a recent revision are not known");
          expect(apply(list, change)).toEqual(known.members);
          // A second call answers from the cache, with the same result.
          expect(known.deltaSince(revision)).toEqual(change);
        }
      }),
    );
  });

  it("do not name members that stayed the same", () => {
    const known = memberList();
    known.learn([member("a"), member("b")], 1, 0);
    const { revision } = known;
    known.learn([member("a"), member("b"), member("c")], 2, 0);
    known.learnSecrets({ joinSecret: "t", memberSecret: "m" }, 2);
    expect(known.deltaSince(revision)).toEqual({ whole: false, upsert: [member("c")], gone: [] });
    expect(known.deltaSince(known.revision)).toEqual({ whole: false, upsert: [], gone: [] });
  });

  it("are empty when a list has nothing new, so the revision stays the same", () => {
    const known = memberList();
    expect(known.learn([member("a"), member("b")], 1, 0)).toBe("new");
    const { revision } = known;
    expect(known.learn([member("b"), member("a")], 2, 0)).toBe("same");
    expect(known.revision).toBe(revision);
    expect(known.learn([member("a")], 1, 0)).toBe("old");
    expect(known.learnSecrets({ joinSecret: "t", memberSecret: "m" }, 2)).toBe(true);
    expect(known.learnSecrets({ joinSecret: "s", memberSecret: "m" }, 1)).toBe(false);
    expect(known.secrets.joinSecret).toBe("t");
  });

  it("are unknown for a list that is too old or never existed", () => {
    const known = memberList();
    known.learn([member("a")], 0, 0);
    const { revision } = known;
    for (let i = 1; i <= MEMBER_CHANGES_KEPT; i++) known.learn([member("a", i)], i, 0);
    expect(known.deltaSince(revision)).toMatchObject({
      upsert: [member("a", MEMBER_CHANGES_KEPT)],
    });
    known.learn([], MEMBER_CHANGES_KEPT + 1, 0);
    expect(known.deltaSince(revision)).toBeNull();
    expect(known.deltaSince(-1)).toBeNull();
    expect(known.deltaSince(known.revision + 1)).toBeNull();
  });
});

function hashWith(change: Partial<Member>): string {
  const hash = new MemberHash();
  hash.add({ ...member("a"), ...change });
  return hash.text;
}

describe("the list of another node", () => {
  it("is found by its hash as long as its changes are known", () => {
    const known = memberList();
    const theirs = new MemberHash();
    for (const name of ["c", "a"]) theirs.add(member(name));
    theirs.add(member("b"));
    theirs.remove(member("c"));
    expect(known.revisionOf(theirs.text)).toBe(-1);
    known.learn([member("a"), member("b")], 0, 0);
    expect(known.revisionOf(theirs.text)).toBe(1);
    for (let i = 1; i < MEMBER_CHANGES_KEPT; i++) known.learn([member("a", i)], i, 0);
    expect(known.revisionOf(theirs.text)).toBe(1);
    known.learn([member("c")], MEMBER_CHANGES_KEPT, 0);
    expect(known.revisionOf(theirs.text)).toBe(-1);
    known.learn([member("a"), member("b")], MEMBER_CHANGES_KEPT + 1, 0);
    expect(known.deltaSince(known.revisionOf(theirs.text))).toMatchObject({ upsert: [], gone: [] });
  });

  it("has another hash if any field of a member differs", () => {
    const digests = [
      {},
      { id: idOf("b") },
      { raftId: 2 },
      { name: "b" },
      { addresses: [] },
      { holdsLog: true },
    ].map(hashWith);
    expect(new Set(digests).size).toBe(digests.length);
  });
});
