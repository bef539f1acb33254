import type { NodeId } from "../../../state/ids.ts";
import {
  type Evidence,
  isReadOnly,
  type LinkSymptom,
  type OwnSymptom,
  type Symptom,
} from "../../../state/nodes/degradation.ts";
import { MAX_EVIDENCE } from "../../../state/schemas/nodes/degradation.ts";
import { SYMPTOM_LIMITS } from "./machine-meter.ts";

/* The one rule that says which nodes are sick. See decision 0135. */

/** How long a symptom must last. That of a link waits for the reports that could clear its node. */
const LASTING_MS: Readonly<Record<Evidence["kind"], number>> = {
  stall: 8_000,
  steal: 8_000,
  memory: 8_000,
  flush: 1_000,
  "read-only": 0,
  loss: 4_000,
  delay: 4_000,
  outages: 1_000,
};
/** A node's own figure must be this many times that of a typical peer. */
const PEER_FACTOR = 2;
/** It takes so many observers, and at least half of them. */
const WITNESSES = 2;
/**
 * A node's network works if both ends call one of its links fine, or one in so many reports does.
 * A single report may be the luck of a link that loses few packets.
 */
const REPORTS_PER_FINE = 5;
/** From so many reports on, each direction must work. Packets may be lost in only one. */
const REPORTS_PER_DIRECTION = 3;

export interface Patient {
  readonly id: NodeId;
  readonly isWorker: boolean;
  readonly isReady: boolean;
  readonly symptoms: readonly Symptom[];
  /** How many ready nodes observe it. */
  readonly observers: () => number;
}

export interface Finding {
  readonly evidence: readonly Evidence[];
  /** False if the evidence is only what a worker says about itself. */
  readonly isCredible: boolean;
}

type ByNode = ReadonlyMap<NodeId, readonly Evidence[]>;

export interface Diagnosis {
  readonly sick: ReadonlyMap<NodeId, Finding>;
  /** The nodes that are slow in one way, if they are the majority. That makes none sick. */
  readonly overloaded: ByNode;
  /** The bad links that have no sick end, each at one of its ends. */
  readonly badLinks: ByNode;
}

/** `minAge`: the share of LASTING_MS that a symptom must have lasted. */
export function diagnose(nodes: readonly Patient[], minAge: 0 | 1 = 1): Diagnosis {
  const full = new Set(nodes.flatMap(({ id, isWorker }) => (isWorker ? [] : id)));
  const ready = nodes.filter(({ isReady }) => isReady);
  const { complaints, hasGoodNetwork } = linksOf(nodes, full, minAge);
  const [sick, slow] = [
    new Map<NodeId, Finding>(),
    new Map<string, Map<NodeId, readonly Evidence[]>>(),
  ];
  const broken = new Map<NodeId, Finding>();
  for (const { id, symptoms, observers } of nodes) {
    const high = symptoms.filter((each) => isHigh(each, minAge));
    const against = hasGoodNetwork(id) ? [] : (complaints.get(id) ?? []);
    const asEvidence = (some: readonly OwnSymptom[]): readonly Evidence[] =>
      some.map(({ kind, value }) => ({ kind, value, by: id }));
    const areEnough = (some: readonly Evidence[]): boolean =>
      some.length >= WITNESSES &&
      2 * some.length >= observers() &&
      some.some(({ by }) => full.has(by));
    for (const each of [...asEvidence(high), ...(areEnough(against) ? against : [])]) {
      const cause = each.by === id ? each.kind : "links";
      const ofCause = slow.get(cause) ?? new Map<NodeId, readonly Evidence[]>();
      if (cause !== "read-only")
        slow.set(cause, ofCause.set(id, [...(ofCause.get(id) ?? []), each]));
    }
    // A sick node complains about all others. So a witness must have a good link of its own.
    const witnesses = against.filter(({ by }) => hasGoodNetwork(by));
    const isSeen = areEnough(witnesses);
    const own = asEvidence(high.filter((each) => isWorseThanPeers(id, each, ready)));
    const evidence = [...own, ...(isSeen ? witnesses : [])].slice(0, MAX_EVIDENCE);
    const finding = { evidence, isCredible: isSeen || full.has(id) };
    if (evidence.length > 0) sick.set(id, finding);
    if (isReadOnly(own)) broken.set(id, finding);
  }
  // Workers alone must not end a treatment.
  const groups = [ready, ready.filter(({ id }) => full.has(id))];
  const overloaded = slow
    .values()
    .find((found) =>
      groups.every((all) => 2 * all.filter(({ id }) => found.has(id)).length > all.length),
    );
  if (overloaded !== undefined) return { sick: broken, overloaded, badLinks: new Map() };
  const badLinks = [...complaints].flatMap(([id, all]) => {
    const isMirrored = (by: NodeId): boolean =>
      by < id && complaints.get(by)?.some((other) => other.by === id) === true;
    const open = all.filter(({ by }) => !sick.has(by) && !isMirrored(by));
    return sick.has(id) || open.length === 0 ? [] : [[id, open] as const];
  });
  return { sick, overloaded: new Map(), badLinks: new Map(badLinks) };
}

function isHigh(symptom: Symptom, minAge: number): symptom is OwnSymptom {
  if ("peer" in symptom || symptom.value < SYMPTOM_LIMITS[symptom.kind]) return false;
  return symptom.forMs >= minAge * LASTING_MS[symptom.kind];
}

function isWorseThanPeers(id: NodeId, own: OwnSymptom, ready: readonly Patient[]): boolean {
  const isAlike = (other: Symptom): boolean =>
    other.kind === own.kind && PEER_FACTOR * other.value > own.value;
  const peers = ready.filter((each) => each.id !== id);
  const alike = peers.filter(({ symptoms }) => symptoms.some(isAlike));
  return own.kind === "read-only" || 2 * alike.length <= peers.length;
}

/** Returns the lasting complaints about each node. A link's quality counts for both its ends. */
function linksOf(
  nodes: readonly Patient[],
  full: ReadonlySet<NodeId>,
  minAge: number,
): { readonly complaints: ByNode; readonly hasGoodNetwork: (node: NodeId) => boolean } {
  const complaints = new Map<NodeId, readonly Evidence[]>();
  const tallies = new Map<NodeId, Record<"outward" | "inward", boolean[]>>(
    nodes.map(({ id }) => [id, { outward: [], inward: [] }]),
  );
  const proven = new Set<NodeId>();
  const isLasting = (link: Symptom | undefined): link is LinkSymptom =>
    link !== undefined && link.kind !== "fine" && link.forMs >= minAge * LASTING_MS[link.kind];
  const complain = (about: NodeId, { kind, value }: LinkSymptom, by: NodeId): unknown =>
    complaints.set(about, [...(complaints.get(about) ?? []), { kind, value, by }]);
  // A faulty node may name a peer many times.
  const reports = new Map(
    nodes.map(({ id, symptoms }) => [
      id,
      new Map(symptoms.flatMap((each) => ("peer" in each ? [[each.peer, each]] : []))),
    ]),
  );
  for (const [by, links] of reports) {
    for (const [peer, link] of links) {
      if (peer === by || !tallies.has(peer)) continue;
      const reverse = reports.get(peer)?.get(by);
      const isFine = link.kind === "fine" && (reverse ?? link).kind === "fine";
      tallies.get(by)?.outward.push(isFine);
      tallies.get(peer)?.inward.push(isFine);
      if (isFine && reverse !== undefined) proven.add(by);
      if (!isLasting(link)) continue;
      complain(peer, link, by);
      // Only the sender counts a loss, and either end may cause it.
      if (link.kind === "loss" && full.has(by) && !isLasting(reverse)) complain(by, link, peer);
    }
  }
  const hasGoodNetwork = (node: NodeId): boolean => {
    const { outward = [], inward = [] } = tallies.get(node) ?? {};
    const directions = [outward, inward].filter(({ length }) => length >= REPORTS_PER_DIRECTION);
    return proven.has(node) || [[...outward, ...inward], ...directions].every(hasEnoughFine);
  };
  return { complaints, hasGoodNetwork };
}

function hasEnoughFine(reports: readonly boolean[]): boolean {
  const fine = reports.filter(Boolean).length;
  return fine > 0 && fine * REPORTS_PER_FINE >= reports.length;
}
