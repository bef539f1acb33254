import type { Endpoint } from "./endpoint.ts";
import { OBJECT_ENDPOINTS } from "./objects/endpoints.ts";

/** All endpoints that orch answers. Any other request goes to the node's own engine. */
export const ENDPOINTS: readonly Endpoint[] = [...OBJECT_ENDPOINTS];
