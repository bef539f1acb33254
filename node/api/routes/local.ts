import { LOCAL_ROUTES } from "../../../contract/local.ts";
import { bootId } from "../../../runtime/local/boot-id.ts";
import { handlersOf, json, metricsAnswer } from "../call.ts";

export const LOCAL_HANDLERS = handlersOf(LOCAL_ROUTES, {
  getHealth: (_call, { backend }) => {
    const { id, clusterId, addresses } = backend.local();
    return json({ status: "ok", id, cluster: clusterId, addresses });
  },
  getReadiness: (_call, { backend }) => {
    const local = backend.local();
    return json(local, {}, local.ready ? 200 : 503);
  },
  getMachine: (_call, { backend }) =>
    json({ bootId: bootId(), featureLevel: backend.featureLevel }),
  getRaft: (_call, { backend }) => json(backend.local()),
  getMetrics: async (_call, { metrics }) => metricsAnswer(await metrics()),
  getOpenapi: (_call, { document }) => ({
    kind: "whole",
    status: 200,
    contentType: "application/json; charset=utf-8",
    text: document,
    headers: {},
  }),
});
