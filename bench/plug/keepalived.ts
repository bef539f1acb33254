import { until } from "../../test/fixtures/node-process.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";
import { NET, type Server } from "../../test/fixtures/servers/server.ts";
import { Visitors } from "../../test/fixtures/shop/visitors.ts";

const BY_HAND = { name: "the address by hand", host: `${NET}.101` };
const MOVE_MS = 60_000;

/** It sends adverts as often as orch's keepalived does, and checks the proxy's health address. */
const CONFIG = `global_defs {
  vrrp_version 3
}
vrrp_script proxy {
  script "/usr/bin/curl -sf http://127.0.0.1/.well-known/orch/health"
  interval 2
  fall 2
}
vrrp_instance shop {
  interface eth0
  virtual_router_id 51
  advert_int 0.5
  nopreempt
  virtual_ipaddress {
    ${BY_HAND.host}
  }
  track_script {
    proxy
  }
}
`;

/** Gives the proxies a second address with the distribution's service. Returns its visitors. */
export async function setUpByHand(lab: Lab): Promise<Visitors> {
  const script = "cat >/etc/keepalived/keepalived.conf; systemctl enable --now keepalived";
  await Promise.all(lab.servers.map((server) => server.sh(script, CONFIG)));
  return new Visitors(lab.laptop, [BY_HAND]);
}

/** Brings the addresses of all these visitors to one server, so that its fault hits them. */
export async function gatherOn(lab: Lab, server: Server, all: readonly Visitors[]): Promise<void> {
  const hosts = all.flatMap(({ servers }) => servers.map(({ host }) => host));
  const others = lab.servers.filter((each) => each !== server);
  // orch starts its keepalived again by itself.
  const pause = "pkill -x keepalived || :; sleep 1; systemctl start keepalived";
  const look = async (): Promise<true | null> => {
    const held = await server.sh("ip -brief address");
    if (hosts.every((host) => held.includes(`${host}/`))) return true;
    await Promise.all(others.map((each) => each.sh(pause)));
    return null;
  };
  await until(() => `${server.name} does not get the addresses`, look, MOVE_MS, 3_000);
}
