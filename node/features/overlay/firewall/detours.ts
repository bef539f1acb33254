import { readFile, writeFile } from "node:fs/promises";
import { same } from "../../../../state/equal.ts";
import { nodeAddress, relayAddress, relayRange } from "../../../../state/overlay/addresses.ts";
import { readKernel, run } from "../command.ts";
import { hasDevice } from "../links.ts";
import { kernelNames, type Site } from "../site.ts";
import { CLUSTER_MASK, clusterMark, peerMark, rulePreference, vxlanPort } from "./marks.ts";

/** The headers of IP, UDP and VXLAN. The variant GPE needs no Ethernet header. */
const VXLAN_BYTES = 36;
/** Marks the routing rules as those of orch. No routing daemon has this number. */
const PROTOCOL = 74;

/**
 * The VXLAN interface and the routes by which the clients of published ports reach tasks on other
 * nodes. Each node has a routing table, which the mark of a packet selects. VXLAN is needed inside
 * the tunnel, because WireGuard accepts only the cluster's addresses.
 */
export class Detours {
  readonly #site: Site;
  readonly #device: string;
  /** The MTU of the tunnel to each subnet, as last written. */
  #mtus: ReadonlyMap<string, number> = new Map();
  #hasSynced = false;

  constructor(site: Site) {
    this.#site = site;
    this.#device = kernelNames(site.tag).ingress;
  }

  /** `isWhole`: whether to write everything, because the kernel's state is not known. */
  async sync(mtus: ReadonlyMap<string, number>, isWhole: boolean): Promise<void> {
    if (!isWhole && same([...mtus], [...this.#mtus])) return;
    const { range, subnet: ownSubnet } = this.#site;
    if (isWhole) await this.#openDevice();
    const wanted = this.#rules(mtus);
    const found = rulesIn(await run("ip", ["rule", "show"]), range);
    const commands = [
      ...wanted.filter((rule) => !found.includes(rule)).map((rule) => `rule add ${rule}`),
      ...found.filter((rule) => !wanted.includes(rule)).map((rule) => `rule del ${rule}`),
    ];
    for (const [subnet, mtu] of mtus) {
      if (!isWhole && this.#mtus.get(subnet) === mtu) continue;
      const encap = `encap ip id 1 src ${nodeAddress(ownSubnet)} dst ${nodeAddress(subnet)} ttl 64`;
      const rest = `dev ${this.#device} mtu ${mtu - VXLAN_BYTES} table ${peerMark(range, subnet)}`;
      commands.push(`route replace default ${encap} ${rest}`);
    }
    for (const subnet of isWhole ? [] : this.#mtus.keys())
      if (!mtus.has(subnet)) commands.push(`route flush table ${peerMark(range, subnet)}`);
    await run("ip", ["-batch", "-"], `${commands.join("\n")}\n`);
    this.#mtus = mtus;
    this.#hasSynced = true;
  }

  /** Puts back missing rules and routes, and returns whether there were any. */
  async repair(): Promise<boolean> {
    // Until then, the rules of the node's last process must stay.
    if (!this.#hasSynced) return false;
    const isIntact = await this.#isIntact();
    // systemd applies the machine's settings to a new interface a moment after we have set ours.
    await (isIntact ? this.#loosenPathFilter() : this.sync(this.#mtus, true));
    return !isIntact;
  }

  async #isIntact(): Promise<boolean> {
    const { range } = this.#site;
    const questions = `rule show\nroute show table all dev ${this.#device}\n`;
    const text = (await readKernel(() => run("ip", ["-4", "-batch", "-"], questions))) ?? "";
    const found = new Set(rulesIn(text, range));
    const tables = new Set(text.match(/(?<= table )\d+/g));
    return (
      this.#rules(this.#mtus).every((rule) => found.has(rule)) &&
      [...this.#mtus.keys()].every((subnet) => tables.has(String(peerMark(range, subnet))))
    );
  }

  /** The rules as `ip rule show` writes them. */
  #rules(mtus: ReadonlyMap<string, number>): readonly string[] {
    const { range } = this.#site;
    const first = rulePreference(range);
    const marks = [...mtus.keys()].map((subnet) => peerMark(range, subnet));
    return [
      `${first + 2} from all nop`,
      // The outer packet of VXLAN keeps the mark of the inner one, and must not be wrapped again.
      `${first} from ${nodeAddress(this.#site.subnet)} goto ${first + 2}`,
      // With src_valid_mark, which wg-quick sets, rp_filter uses the mark too.
      `${first} from all iif ${this.#device} goto ${first + 2}`,
      `${first} not from all fwmark 0x${clusterMark(range).toString(16)}/${CLUSTER_MASK} goto ${first + 2}`,
      ...marks.map((mark) => `${first + 1} from all fwmark 0x${mark.toString(16)} lookup ${mark}`),
    ].map((rule) => `pref ${rule} protocol ${PROTOCOL}`);
  }

  async #openDevice(): Promise<void> {
    const { range, subnet } = this.#site;
    const device = this.#device;
    const isThere = await hasDevice(device);
    const commands = [
      ...(isThere
        ? []
        : [`link add ${device} type vxlan external gpe dstport ${vxlanPort(range)}`]),
      `address replace ${nodeAddress(subnet)}/32 dev ${device}`,
      `address replace ${relayAddress(subnet)}/32 dev ${device}`,
      `link set ${device} mtu 9000 alias ${range} up`,
      // Even a loose rp_filter needs a route to the source, and a machine may have no default one.
      `route replace ${relayRange(range)} dev ${device}`,
    ];
    await run("ip", ["-batch", "-"], `${commands.join("\n")}\n`);
    await this.#loosenPathFilter();
  }

  /** A client arrives here although its route leads elsewhere. The higher setting counts. */
  async #loosenPathFilter(): Promise<void> {
    const conf = "/proc/sys/net/ipv4/conf";
    const isChecked = (await readFile(`${conf}/all/rp_filter`, "utf8")).trim() !== "0";
    await writeFile(`${conf}/${this.#device}/rp_filter`, isChecked ? "2" : "0");
  }
}

/** Returns a cluster's rules in the output of `ip rule show`, in the words of `ip rule add`. */
function rulesIn(text: string, range: string): readonly string[] {
  const first = rulePreference(range);
  return [...text.matchAll(/^(\d+):\s+(.*?)(?: \[unresolved\])? proto (\d+)\s*$/gm)]
    .filter(([, pref, , by]) => Number(by) === PROTOCOL && [0, 1, 2].includes(Number(pref) - first))
    .map(([, pref, rule]) => `pref ${pref} ${rule} protocol ${PROTOCOL}`);
}

export async function removeDetours(tag: string): Promise<void> {
  const device = kernelNames(tag).ingress;
  const link = await run("ip", ["link", "show", device]).catch(() => null);
  if (link === null) return;
  const range = /alias ([\d.]+\/\d+)/.exec(link)?.[1];
  const rules = range === undefined ? [] : rulesIn(await run("ip", ["rule", "show"]), range);
  const commands = [...rules.map((rule) => `rule del ${rule}`), `link del ${device}`];
  await run("ip", ["-batch", "-"], `${commands.join("\n")}\n`);
}
