import { CONTAINER_ENDPOINTS } from "./containers/endpoints.ts";
import type { Endpoint } from "./endpoint.ts";
import { EVENT_ENDPOINTS } from "./events/endpoints.ts";
import { CONFIG_ENDPOINTS } from "./objects/configs.ts";
import { NETWORK_READS } from "./objects/network-reads.ts";
import { NETWORK_WRITES } from "./objects/network-writes.ts";
import { NODE_ENDPOINTS } from "./objects/nodes.ts";
import { VOLUME_ENDPOINTS } from "./objects/volumes.ts";
import { SERVICE_READS } from "./services/lists.ts";
import { SERVICE_LOGS } from "./services/logs.ts";
import { SERVICE_WRITES } from "./services/writes.ts";
import { ABOUT_ENDPOINTS } from "./system/about.ts";
import { SWARM_ENDPOINTS } from "./system/swarm.ts";

/** All endpoints that orch answers. Any other request goes to the node's own engine. */
export const ENDPOINTS: readonly Endpoint[] = [
  ...EVENT_ENDPOINTS,
  ...ABOUT_ENDPOINTS,
  ...CONTAINER_ENDPOINTS,
  ...SWARM_ENDPOINTS,
  ...SERVICE_READS,
  ...SERVICE_LOGS,
  ...SERVICE_WRITES,
  ...NODE_ENDPOINTS,
  ...CONFIG_ENDPOINTS,
  ...NETWORK_READS,
  ...NETWORK_WRITES,
  ...VOLUME_ENDPOINTS,
];
