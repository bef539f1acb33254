import type { Prng } from "../../../lib/prng.ts";
import type { Server } from "../../fixtures/servers/server.ts";
import type { Shop } from "../../fixtures/shop/open-shop.ts";
import type { Visit } from "../../fixtures/shop/visitors.ts";

export interface Fault {
  readonly name: string;
  /** What visitors must get again while the fault lasts. */
  readonly survives: readonly Visit["kind"][];
  readonly begin: () => unknown;
  readonly end: () => unknown;
}

const SELLING: Fault["survives"] = ["page", "order"];
/** It takes the blocks that are reserved for root too. */
const FILL = `for mib in 1024 64 1; do
    while fallocate --length \${mib}M "$(mktemp /filler.XXXXXX)"; do :; done
  done 2>/dev/null; cat /dev/zero >/filler.rest 2>/dev/null || :`;

/** Drops the packets between two servers. Visitors and the third server still reach both. */
function apart(one: Server, other: Server): Pick<Fault, "begin" | "end"> {
  const chain = (hook: string, side: string): string =>
    `chain ${hook}s { type filter hook ${hook} priority -9; ip ${side} ${other.host} ip protocol { tcp, udp } drop; };`;
  return {
    begin: () =>
      one.sh(`nft 'table ip apart { ${chain("input", "saddr")} ${chain("output", "daddr")} }'`),
    end: () => one.sh("nft delete table ip apart"),
  };
}

export function drawFault({ lab: { servers } }: Shop, prng: Prng): Fault {
  const server = prng.pick(servers);
  const other = prng.pick(servers.filter((each) => each !== server));
  const onAll = (work: (each: Server) => Promise<unknown>) => () => Promise.all(servers.map(work));
  return prng.pick<Fault>([
    {
      name: `${server.name} loses power`,
      survives: SELLING,
      begin: () => server.powerOff(),
      end: () => server.powerOn(),
    },
    {
      name: `${server.name} is cut off`,
      survives: SELLING,
      begin: () => server.cut(),
      end: () => server.heal(),
    },
    {
      name: `${server.name} reboots`,
      survives: SELLING,
      begin: () => server.reboot(),
      end: () => null,
    },
    {
      name: `${server.name} and ${other.name} lose each other`,
      survives: SELLING,
      ...apart(server, other),
    },
    {
      name: `the disk of ${server.name} is full`,
      survives: SELLING,
      begin: () => server.sh(FILL),
      end: () => server.sh("rm /filler.*"),
    },
    {
      name: "all servers lose power",
      survives: [],
      begin: onAll((each) => each.powerOff()),
      end: onAll((each) => each.powerOn()),
    },
    { name: "nothing fails", survives: SELLING, begin: () => null, end: () => null },
  ]);
}
