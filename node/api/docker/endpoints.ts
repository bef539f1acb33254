import type { Endpoint } from "./endpoint.ts";
import { OBJECT_ENDPOINTS } from "./objects/endpoints.ts";
import { ABOUT_ENDPOINTS } from "./system/about.ts";
import { SWARM_ENDPOINTS } from "./system/swarm.ts";

/** All endpoints that orch answers. Any other request goes to the node's own engine. */
export const ENDPOINTS: readonly Endpoint[] = [
  ...ABOUT_ENDPOINTS,
  ...SWARM_ENDPOINTS,
  ...OBJECT_ENDPOINTS,
];
