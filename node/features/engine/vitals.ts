import { parseTcp } from "../../../lib/net/tcp-address.ts";
import { every } from "../../../runtime/pulse.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Network } from "../../core/ports/network.ts";
import type { Segments } from "../../core/vitals/machine-meter.ts";
import type { Inbox, LocalNode } from "../../local-node.ts";
import type { DiskProbe } from "../../machine/disk-probe.ts";
import { segmentsBetween, segmentsByRemote, vitalsMeter } from "../../machine/vitals.ts";
import { run } from "../overlay/command.ts";

const SAMPLE_MS = 1_000;

/** Gives the core a sample of its machine each second. Returns a function that ends this. */
export function followVitals(
  loop: Inbox & Pick<LocalNode, "node">,
  network: Pick<Network, "remoteAddress">,
  disks: DiskProbe,
): () => void {
  const measure = vitalsMeter(disks);
  let [totals, links] = [new Map<string, Segments>(), new Map<NodeId, Segments>()];
  let isCounting = false;
  // Only `ss` tells what a single connection has lost, so it runs only while a link is watched.
  const count = async (peers: readonly NodeId[]): Promise<void> => {
    const remotes = peers.flatMap((peer) => {
      const address = parseTcp(network.remoteAddress(peer) ?? "");
      return address === null ? [] : { peer, ...address };
    });
    const filter = remotes.map(({ host, port }) => `dst [${host}]:${port}`).join(" or ");
    const words = ["-HOtni", "state", "established", filter];
    const now = segmentsByRemote(filter && (await run("ss", words).catch(() => "")));
    for (const { peer, host, port } of remotes) {
      const [before, after] = [totals, now].map((all) => all.get(`${host} ${port}`));
      if (before && after) links.set(peer, segmentsBetween(before, after));
    }
    totals = new Map(now);
  };
  return every(SAMPLE_MS, () => {
    loop.deliver({ kind: "vitals", sample: { ...measure(), links } });
    links = new Map();
    void disks.probe();
    const peers = loop.node.watchedPeers;
    if (isCounting || peers.length + totals.size === 0) return;
    isCounting = true;
    void count(peers).finally(() => (isCounting = false));
  });
}
