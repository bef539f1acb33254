import { writeSchema } from "../../../contract/common.ts";
import { RECEIVER_ROUTES } from "../../../contract/receivers.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { RECEIVER_PREFIX } from "../../../state/names.ts";
import { SETTINGS_LABEL } from "../../../state/receivers.ts";
import { readReceiver } from "../../features/notify/address.ts";
import { type Cluster, handlersOf, json, reads, requireLevel5, writes } from "../call.ts";

export const RECEIVER_HANDLERS = handlersOf(RECEIVER_ROUTES, {
  listReceivers: reads(() => ({ kind: "receivers" })),
  putReceiver: async ({ cluster, params, body, key }, { backend }) => {
    if (body.topics !== undefined) requireLevel5(backend);
    const { address, settings } = readReceiver(body);
    const test =
      body.skipsTest === true
        ? null
        : await backend.courier
            .test(address, await readNodes(cluster), cluster.left())
            .catch(notStored);
    const name = RECEIVER_PREFIX + params.name;
    const data = await cluster.seal(name, Buffer.from(JSON.stringify(address)));
    const labels = { [SETTINGS_LABEL]: JSON.stringify(settings) };
    const command = { kind: "secret-put", name, data, labels, ifVersion: null } as const;
    const done = await cluster.write(command, key);
    const headers = { ...done.headers, "idempotency-key": key };
    return json({ ...writeSchema.parse(done.body), test }, headers);
  },
  deleteReceiver: writes(({ params }) => ({
    kind: "secret-remove",
    name: RECEIVER_PREFIX + params.name,
    ifVersion: null,
  })),
  testReceiver: async ({ cluster, params }, { backend }) =>
    json(await backend.courier.test(params.name, await readNodes(cluster), cluster.left())),
  muteReceivers: writes(({ body: { receiver = null, forMs } }) => ({
    kind: "receiver-mute",
    receiver,
    forMs,
  })),
});

async function readNodes(cluster: Cluster): Promise<unknown> {
  return (await cluster.read({ kind: "nodes" })).body;
}

function notStored(error: unknown): never {
  const { code, message, hint } = faultOf(error);
  if (code !== "invalid") throw error;
  const next = `${hint} Nothing was stored. To store it anyway, add --no-test.`;
  throw new OrchError(fault(code, message, next), error);
}
