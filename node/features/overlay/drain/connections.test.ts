import { expect, test } from "vitest";
import { parseConnections } from "./connections.ts";

const OUTPUT = `\
LISTEN   0 511    *:80                   *:*
\t cubic cwnd:10
ESTAB    0 0      [::ffff:10.193.0.3]:80 [::ffff:192.0.2.7]:42790
\t cubic rto:204 bytes_received:4 segs_out:1 segs_in:3 data_segs_in:1 lastsnd:308 lastrcv:304
FIN-WAIT-1 0 804417 10.193.0.3:80        10.193.2.2:42806
\t cubic segs_out:9 data_segs_out:7 data_segs_in:2 lastrcv:12 lastack:44
SYN-RECV 0 0      [fd00::3]:80           [fd00::9]:5000
ESTAB    0 0      10.193.0.3:42774       10.192.0.5:5432
\t cubic data_segs_in:1
ESTAB    0 0      127.0.0.1:80           127.0.0.1:40000
\t cubic data_segs_in:1
TIME-WAIT 0 0     10.193.0.3:80          10.193.2.2:42000
`;

test("only the live connections of clients outside the task are read", () => {
  const none = { queuedBytes: 0, received: 0, sent: 0, receivedAgoMs: 0, sentAgoMs: 0 };
  expect(parseConnections(OUTPUT)).toMatchObject([
    {
      ...none,
      client: "192.0.2.7",
      phase: "open",
      received: 1,
      receivedAgoMs: 304,
      sentAgoMs: 308,
    },
    { client: "10.193.2.2", phase: "closing", queuedBytes: 804_417, sent: 7, sentAgoMs: 0 },
    { ...none, client: "fd00::9", phase: "opening" },
  ]);
  expect(parseConnections("")).toEqual([]);
});
