import { expect, test } from "vitest";
import { SLOW, SOON } from "../fixtures/databases/drill.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";

// Covers: node/features/artifacts/ node/network/libp2p/bulk/bulk cli/artifacts/upload runtime/blob

/* A server meets a fault while an image arrives. All get it whole, at worst after a second run. */

const { lab } = await testShop({ disk: { sizeMib: 8_000 } });
const { laptop, servers } = lab;
const IMAGE_MB = 150;
const COMPOSE = `services:
  app: { build: ., command: sleep 900, init: true, deploy: { mode: global } }`;
const RUN = "cd app; orch --host ssh://root@s1 run --timeout 100s 2>&1";

/** Runs `script` on the server as soon as a fifth of the image has reached it. */
function onArrival(server: Server, script: string): Promise<string> {
  return server.sh(`received() { cat /sys/class/net/eth0/statistics/rx_bytes; }
    enough=$(($(received) + ${IMAGE_MB * 200_000}))
    until [ $(received) -gt $enough ]; do sleep 0.01; done
    ${script}`);
}

function checksums(): Promise<readonly string[]> {
  const read = "docker ps -q -f label=orch.job=app | xargs -rI{} docker exec {} cksum /payload";
  return Promise.all(servers.map((each) => each.sh(`${read} | cut -d' ' -f1`)));
}

const FAULTS = {
  "a restart of Docker": "systemctl restart docker",
  "kill -9 of the node": "systemctl kill --kill-who=main -sKILL orch",
  "a full disk": `fallocate -l $(df -B1 --output=avail /var | tail -1) /var/filler || :
    sleep 10; rm /var/filler`,
};

const CASES = Object.entries(FAULTS).flatMap(([fault, script]) => [
  { fault, script, role: "takes the upload", server: lab.server(1) },
  { fault, script, role: "fetches", server: lab.server(2) },
]);

test.each(CASES)("$fault on a server that $role", SLOW, async ({ script, server }) => {
  await laptop.sh("mkdir -p app; cat >app/compose.yaml", COMPOSE);
  const sum = await laptop.sh(`cd app; head -c ${IMAGE_MB}M /dev/urandom >payload
    printf 'FROM debian:13-slim\\nCOPY payload /\\n' >Dockerfile; cksum payload | cut -d' ' -f1`);
  const [first] = await Promise.all([laptop.attempt(RUN), onArrival(server, script)]);
  const exitCode = async () => (first.code === 0 ? first : await laptop.attempt(RUN)).code;
  await expect.poll(exitCode, SOON).toBe(0);
  await expect.poll(checksums, SOON).toEqual([sum, sum, sum]);
});
