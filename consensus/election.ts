import { assert, present } from "../lib/assert.ts";
import { type Message, NONE, type RaftId } from "./message.ts";
import { voteResult } from "./quorum.ts";
import type { RaftState } from "./raft-state.ts";
import { becomeLeader } from "./replication.ts";

/**
 * Elections. A node first asks for pre-votes, which change nothing, and begins a new term only if a
 * quorum would elect it (thesis §9.6). Voters that still hear from a leader ignore requests for
 * votes and for pre-votes (thesis §4.2.3).
 */

type VoteRequest = Extract<Message, { kind: "vote" | "pre-vote" }>;
type VoteReply = Extract<Message, { kind: "vote-reply" | "pre-vote-reply" }>;

/** Asks the voters for pre-votes. Does nothing if this node must not campaign. */
export function campaign(s: RaftState): void {
  if (!mayCampaign(s)) return;
  becomePreCandidate(s);
  requestVotes(s, "pre-vote");
}

/**
 * Asks for votes at once, without pre-votes, because the leader transfers leadership to this node.
 */
export function campaignForTransfer(s: RaftState): void {
  if (!mayCampaign(s)) return;
  becomeCandidate(s, true);
  requestVotes(s, "vote");
}

/**
 * When the connection to the leader breaks, the followers begin to campaign this many ticks apart.
 * An election with a single candidate takes less time, including the disk writes.
 */
const STAGGER_TICKS = 2;

/**
 * Lets this node campaign soon, because the connection to its leader broke. The followers campaign
 * one after the other, the lowest id first. If they campaigned together, they could split the
 * votes, and the next attempt would come only after an election timeout.
 */
export function staggerElection(s: RaftState, lost: RaftId): void {
  const voters = new Set([...s.membership.voters, ...s.membership.outgoing]);
  const before = [...voters].filter((id) => id !== lost && id < s.id).length;
  s.leader = NONE;
  const turn = s.randomizedTimeout - 1 - before * STAGGER_TICKS;
  s.electionElapsed = Math.max(s.electionElapsed, turn);
}

/**
 * A node with an unapplied membership change must not campaign, because it would count a quorum of
 * the old membership.
 */
function mayCampaign(s: RaftState): boolean {
  return s.role !== "leader" && s.isPromotable && !s.log.hasUnappliedChange();
}

function becomePreCandidate(s: RaftState): void {
  // The term and the vote stay as they are, because asking for pre-votes must not disturb other
  // nodes.
  s.become("pre-candidate");
  s.votes = new Map();
  s.leader = NONE;
  s.electionElapsed = 0;
  s.drawTimeout();
}

function becomeCandidate(s: RaftState, byTransfer: boolean): void {
  s.become("candidate");
  s.reset(s.term + 1);
  s.byTransfer = byTransfer;
  s.vote = s.id;
}

function requestVotes(s: RaftState, kind: "vote" | "pre-vote"): void {
  const { lastIndex, lastTerm } = s.log;
  const term = kind === "vote" ? s.term : s.term + 1;
  const voters = new Set([...s.membership.voters, ...s.membership.outgoing]);
  for (const to of voters) {
    if (s.votes.has(to)) continue;
    if (to === s.id) {
      // This node's own vote also counts only once it is durable.
      s.sendDurable({
        kind: `${kind}-reply`,
        from: s.id,
        to,
        term,
        rejected: false,
        ...commitPosition(s),
      });
    } else if (kind === "vote") {
      // Wait until the term, the vote and the log are durable. Otherwise this node could win the
      // election, forget the term in a power failure, and be elected in the same term again with
      // another log.
      s.sendDurable({ kind, from: s.id, to, term, lastIndex, lastTerm, transfer: s.byTransfer });
    } else {
      s.send({ kind, from: s.id, to, term, lastIndex, lastTerm });
    }
  }
}

/**
 * A request for a vote is repeated after this many ticks without a reply. A reply usually takes
 * less time, including the voter's disk write.
 */
const VOTE_RETRY_TICKS = 3;

/**
 * Repeats the requests for votes to nodes that have not replied, because a request or its reply may
 * have been lost. Does nothing until this node's own vote is durable, because the first requests
 * for votes are sent only then.
 */
export function retryVoteRequests(s: RaftState): void {
  if (s.electionElapsed % VOTE_RETRY_TICKS !== 0 || !s.votes.has(s.id)) return;
  if (s.role === "pre-candidate") requestVotes(s, "pre-vote");
  if (s.role === "candidate") requestVotes(s, "vote");
}

/**
 * Delays this node's own candidacy after it has granted a pre-vote, because nodes that campaign
 * together split the votes. Of two pre-candidates with equal logs, the one with the lower id
 * carries on. Each requester can delay this node only once in a term, so that a node which never
 * gets elected can't block the others.
 */
function deferCandidacy(s: RaftState, m: VoteRequest): void {
  if (s.role === "leader" || s.role === "candidate") return;
  // This node may already follow the requester, which has won its election in the meantime.
  if (hearsLeader(s)) return;
  const isEqual = m.lastIndex === s.log.lastIndex && m.lastTerm === s.log.lastTerm;
  if (s.role === "pre-candidate" && isEqual && s.id < m.from) return;
  if (m.term > s.deferral.term) s.deferral = { term: m.term, candidates: new Set() };
  if (s.deferral.candidates.has(m.from)) return;
  s.deferral.candidates.add(m.from);
  // Forget the old leader as well. Otherwise this node would ignore the requester's next message,
  // which asks for a vote.
  s.becomeFollower(s.term, NONE);
  s.electionElapsed = Math.floor(s.settings.electionTicks / 2);
}

/**
 * Whether this node has heard from its leader within the last election timeout. If so, it ignores
 * requests for votes and pre-votes. Without this rule, a node that can't reach the leader would
 * depose it again and again.
 */
export function hearsLeader(s: RaftState): boolean {
  return s.leader !== NONE && s.electionElapsed < s.settings.electionTicks;
}

/**
 * Answers a request for a vote or a pre-vote. A learner votes too, because it may have become a
 * voter without knowing it yet.
 */
export function handleVoteRequest(s: RaftState, m: VoteRequest): void {
  const isVoteFree = s.vote === m.from || (s.vote === NONE && s.leader === NONE);
  const mayGrant = isVoteFree || (m.kind === "pre-vote" && m.term > s.term);
  const granted = mayGrant && s.log.isUpToDate(m.lastIndex, m.lastTerm);
  if (granted && m.kind === "vote") {
    assert(m.term === s.term, "a vote is given in the current term");
    s.electionElapsed = 0;
    s.vote = m.from;
  }
  if (granted && m.kind === "pre-vote") deferCandidacy(s, m);
  s.sendDurable({
    kind: `${m.kind}-reply`,
    from: s.id,
    to: m.from,
    // A grant has the term of the election, so that a late grant does not count in another
    // election.
    term: granted ? m.term : s.term,
    rejected: !granted,
    ...commitPosition(s),
  });
}

/** This node's last committed entry. Every reply to a candidate contains it. */
export function commitPosition(s: RaftState): Pick<VoteReply, "commit" | "commitTerm"> {
  const commit = s.log.committed;
  return { commit, commitTerm: present(s.log.termAt(commit), "committed entries are in the log") };
}

/**
 * Takes over the commit index from a voter's reply, as raft-rs does. A candidate may not know that
 * a membership change was committed. Without this, it could wait forever for the votes of nodes
 * that were removed.
 */
function learnCommit(s: RaftState, { commit, commitTerm }: VoteReply): void {
  if (commit <= s.log.committed || s.log.termAt(commit) !== commitTerm) return;
  s.log.commitTo(commit);
  // The membership change decides whose votes count, so this candidacy ends.
  if (s.log.hasUnappliedChange()) s.becomeFollower(s.term, NONE);
}

/** Counts a reply. The caller has checked that it belongs to the current election. */
export function handleVoteReply(s: RaftState, m: VoteReply): void {
  learnCommit(s, m);
  if (s.role === "follower") return;
  if (!s.votes.has(m.from)) s.votes.set(m.from, !m.rejected);
  const result = voteResult(s.membership, (id: RaftId) => s.votes.get(id));
  if (result === "lost") {
    s.becomeFollower(s.term, NONE);
    return;
  }
  if (result === "pending") return;
  // Wait until this node's own vote is durable. Otherwise a node whose disk hangs would begin a new
  // term after each timeout and depose the leader. This costs no time, because the requests for
  // votes must wait for the disk anyway.
  if (!s.votes.has(s.id)) return;
  if (s.role === "pre-candidate") {
    becomeCandidate(s, false);
    requestVotes(s, "vote");
  } else {
    becomeLeader(s);
  }
}
