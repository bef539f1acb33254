import type { Endpoint } from "../endpoint.ts";
import { CONFIG_ENDPOINTS } from "./configs.ts";
import { NETWORK_READS } from "./network-reads.ts";
import { NETWORK_WRITES } from "./network-writes.ts";
import { NODE_ENDPOINTS } from "./nodes.ts";
import { VOLUME_ENDPOINTS } from "./volumes.ts";

export const OBJECT_ENDPOINTS: readonly Endpoint[] = [
  ...NODE_ENDPOINTS,
  ...CONFIG_ENDPOINTS,
  ...NETWORK_READS,
  ...NETWORK_WRITES,
  ...VOLUME_ENDPOINTS,
];
