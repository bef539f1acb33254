import type { Endpoint } from "./endpoint.ts";

/** All endpoints that orch answers. Any other request goes to the node's own engine. */
export const ENDPOINTS: readonly Endpoint[] = [];
