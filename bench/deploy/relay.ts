import { connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/*
 * Makes a server seem far away: `relay.ts HOST ROUND_TRIP_MS PORT...` passes on these ports of the
 * loopback address. It delays each connection and all bytes. LINK_MBITS limits each direction.
 */

const [host = "", roundTrip, ...ports] = process.argv.slice(2);
const roundTripMs = Number(roundTrip);
const bytesPerMs = Number(process.env["LINK_MBITS"] ?? Infinity) * 125;
const [up, down] = [{ freeAtMs: 0 }, { freeAtMs: 0 }];
/** Far more than is on its way at any speed that the contenders reach. */
const MAX_WAITING_BYTES = 16 << 20;

/** Timers with the same duration fire in the order in which they were set. */
function later(step: () => void): void {
  setTimeout(step, roundTripMs / 2);
}

function pass(from: Socket, to: Socket, link: { freeAtMs: number }): void {
  let waitingBytes = 0;
  from.on("data", (chunk: Buffer) => {
    waitingBytes += chunk.length;
    if (waitingBytes > MAX_WAITING_BYTES) from.pause();
    if (bytesPerMs < Infinity) {
      link.freeAtMs = Math.max(link.freeAtMs, performance.now()) + chunk.length / bytesPerMs;
      from.pause();
      setTimeout(() => from.resume(), link.freeAtMs - performance.now());
      return later(() => to.write(chunk, () => (waitingBytes -= chunk.length)));
    }
    later(() =>
      to.write(chunk, () => {
        waitingBytes -= chunk.length;
        if (waitingBytes <= MAX_WAITING_BYTES) from.resume();
      }),
    );
  });
  from.on("end", () => later(() => to.end()));
  from.on("error", () => later(() => to.destroy()));
}

async function relay(near: Socket, port: number): Promise<void> {
  near.on("error", () => undefined);
  await sleep(roundTripMs);
  const far = connect({ host, port, noDelay: true, allowHalfOpen: true });
  pass(near, far, up);
  pass(far, near, down);
}

for (const port of ports.map(Number)) {
  const options = { noDelay: true, allowHalfOpen: true };
  createServer(options, (near) => void relay(near, port)).listen(port, "127.0.0.1");
}
