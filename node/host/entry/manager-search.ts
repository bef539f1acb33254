import { pause } from "../../../io/waits.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Member } from "../../core/message.ts";
import type { Node } from "../../core/node.ts";
import type { Network } from "../../core/ports/network.ts";
import { type SearchNote, writeSearchNote } from "../../machine/search-note.ts";
import { AddressBook, type Worked } from "../../network/address-book.ts";
import { probeAddress, type Probed, whyNotMember } from "../../network/address-probe.ts";
import { hostPortOf } from "../../network/join-target.ts";

/** Explains why a node that has just started finds no manager. */

/** An election and a session usually take less than this. */
const FIRST_LOOK_MS = 3_000;
const LAST_LOOK_MS = 30_000;
/** As many as hold the log in a large cluster. */
const MOST_MEMBERS = 7;
const MOST_ADDRESSES = 8;

/** What was found out about one member. A connected member has no `tried` addresses. */
export interface Finding {
  readonly member: Pick<Member, "id" | "name">;
  readonly isConnected: boolean;
  readonly tried: readonly { readonly address: string; readonly probed: Probed }[];
}

export interface SearchContext {
  readonly dataDir: string;
  /** Whether a manager has admitted the node a moment ago, so that its cluster surely runs. */
  readonly isNew: boolean;
}

/**
 * Tests the members' addresses until the node has its first manager. Writes each new result to the
 * log and into the data folder. Returns a function that stops it.
 */
export function followSearch(
  node: Node,
  network: Network,
  context: SearchContext & { readonly worked: Worked },
  log: (line: string) => void,
): () => void {
  const stopped = new AbortController();
  const isOver = (): boolean => stopped.signal.aborted || node.manager !== null;
  let said = "";
  const follow = async (): Promise<void> => {
    for (let round = 0; ; round++) {
      await pause(backoffMs(FIRST_LOOK_MS, round, LAST_LOOK_MS), stopped.signal);
      const findings = isOver()
        ? []
        : await examine(node, network, new AddressBook(context.worked));
      if (isOver()) break;
      if (findings.length === 0) continue;
      const note = describeSearch(findings, context);
      if (note.lines.join() === said) continue;
      said = note.lines.join();
      for (const line of [...note.lines, note.hint]) log(line);
      writeSearchNote(context.dataDir, note);
    }
    if (stopped.signal.aborted) return;
    if (said !== "") log("This node has found its manager");
    writeSearchNote(context.dataDir, null);
  };
  void follow();
  return () => {
    stopped.abort();
    writeSearchNote(context.dataDir, null);
  };
}

function examine({ memberList }: Node, network: Network, book: AddressBook): Promise<Finding[]> {
  const rank = (id: NodeId): number => (memberList.isIn("holders", id) ? 0 : 1);
  const members = memberList
    .effect()
    .connect.toSorted((a, b) => rank(a.id) - rank(b.id))
    .slice(0, MOST_MEMBERS);
  return Promise.all(
    members.map(async ({ id, addresses }) => {
      const untested = network.isConnected(id)
        ? []
        : book.toDial(id, addresses).slice(0, MOST_ADDRESSES);
      const tried = await Promise.all(
        untested.map(async (address) => ({ address, probed: await probeAddress(address) })),
      );
      const member = { id, name: memberList.find(id)?.name ?? "" };
      return { member, isConnected: network.isConnected(id), tried };
    }),
  );
}

export function describeSearch(
  findings: readonly Finding[],
  { dataDir, isNew }: SearchContext,
): SearchNote {
  const details = findings.flatMap(linesOf).map((line) => `  ${line}`);
  const missing = findings.filter((finding) => !answers(finding));
  const repair = (whom: string): string =>
    `If a node is off, start it. Check that every firewall allows the TCP ports above. If this machine reaches ${whom} at another address, run \`orch node join ADDRESS --data-dir ${dataDir}\`.`;
  if (missing.length === findings.length) {
    const mayBeBusy = findings.some(({ tried }) =>
      tried.some(({ probed }) => probed.kind === "silent"),
    );
    const start = isNew ? "This node was admitted, but it" : "This node";
    return {
      lines: [`${start} reaches no member of its cluster:`, ...details],
      hint: repair("a member"),
      isHopeless: isNew && !mayBeBusy,
    };
  }
  return {
    lines: ["Members answer, but this node has found no manager:", ...details],
    hint:
      missing.length > 0
        ? `A manager needs most of the voters, and this node must reach it. ${repair("one of them")}`
        : "They may still be starting. If this lasts, run `orch cluster status` on one of them.",
    isHopeless: false,
  };
}

function answers({ member, isConnected, tried }: Finding): boolean {
  return isConnected || tried.some(({ probed }) => isMember(probed, member));
}

function isMember(probed: Probed, { id }: Finding["member"]): boolean {
  return probed.kind === "node" && probed.id === id;
}

function linesOf({ member, isConnected, tried }: Finding): string[] {
  // A node learns the names from its first manager.
  const who = member.name === "" ? `node …${member.id.slice(-6)}` : member.name;
  if (isConnected) return [`${who}: connected`];
  if (tried.length === 0) return [`${who}: no address is known`];
  return tried.map(({ address, probed }) => {
    const result = isMember(probed, member)
      ? "answers, but is not connected yet"
      : whyNotMember(probed);
    return `${who} at ${hostPortOf(address)}: ${result}`;
  });
}
