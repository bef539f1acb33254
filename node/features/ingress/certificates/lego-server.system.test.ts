import { createPrivateKey } from "node:crypto";
import { FlattenedSign } from "jose/jws/flattened/sign";
import { expect, onTestFinished, test, vi } from "vitest";
import { LegoServer } from "./lego-server.ts";
import { newKey } from "./pem.ts";
import { Transport } from "./transport.ts";

test("only an order with the account's key counts as lego's", async () => {
  vi.stubEnv("no_proxy", "*");
  const [server, key, { signal }] = [await LegoServer.start(), newKey(), new AbortController()];
  onTestFinished(() => server.close());
  let orders = 0;
  server.onOrder = () => (orders += 1);
  server.challenge = { name: "a.test", token: "t", key, release: signal, onVisible: () => {} };
  const order = async (signer: string): Promise<readonly number[]> => {
    const body = await new FlattenedSign(Buffer.from("{}"))
      .setProtectedHeader({ alg: "ES256" })
      .sign(createPrivateKey(signer));
    const url = new URL("/order", server.directory).href;
    return [(await new Transport(server.root, signal).send("POST", url, body)).status, orders];
  };
  expect(await order(newKey())).toEqual([403, 0]);
  expect(await order(key)).toEqual([201, 1]);
});
