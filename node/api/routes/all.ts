import type { Route } from "../call.ts";
import { API_CA_HANDLERS } from "./access/api-ca.ts";
import { ARTIFACT_HANDLERS } from "./artifacts.ts";
import { CHANNEL_HANDLERS } from "./channels.ts";
import { CLUSTER_HANDLERS } from "./cluster.ts";
import { CONFIG_HANDLERS } from "./configs.ts";
import { DOCTOR_HANDLERS } from "./doctor.ts";
import { HISTORY_HANDLERS } from "./jobs/history.ts";
import { INGRESS_HANDLERS } from "./ingress.ts";
import { REQUEST_HANDLERS } from "./requests.ts";
import { JOB_HANDLERS } from "./jobs/jobs.ts";
import { KEY_HANDLERS } from "./access/keys.ts";
import { LOCAL_HANDLERS } from "./local.ts";
import { MAINTENANCE_HANDLERS } from "./maintenance.ts";
import { NODE_HANDLERS } from "./nodes.ts";
import { OUTPUT_HANDLERS } from "./output.ts";
import { OVERLAY_HANDLERS } from "./overlay.ts";
import { RECEIVER_HANDLERS } from "./receivers.ts";
import { REGISTRY_HANDLERS } from "./registries.ts";
import { SECRET_HANDLERS } from "./secrets.ts";
import { TASK_HANDLERS } from "./tasks.ts";
import { TOKEN_HANDLERS } from "./access/tokens.ts";
import { PROGRAM_HANDLERS } from "./programs.ts";
import { UPGRADE_HANDLERS } from "./upgrade.ts";
import { USAGE_HANDLERS } from "./usage.ts";
import { SNAPSHOT_HANDLERS } from "./data/snapshots.ts";
import { VOLUME_DATA_HANDLERS } from "./data/volume-data.ts";
import { VOLUME_FILES_HANDLERS } from "./data/volume-files.ts";
import { VOLUME_HANDLERS } from "./data/volumes.ts";
import { WHAT_IF_HANDLERS } from "./what-if.ts";
import { ONE_OFF_HANDLERS } from "./jobs/one-off.ts";
import { BACKUP_HANDLERS } from "./data/backups.ts";
import { CLONE_HANDLERS } from "./data/clones.ts";
import { GIT_HANDLERS } from "./git.ts";
import { VARIABLE_HANDLERS } from "./jobs/variables.ts";

/** All routes of the API. The server, the input checks and the OpenAPI document use this table. */
export const ROUTES: readonly Route[] = [
  ...NODE_HANDLERS,
  ...OVERLAY_HANDLERS,
  ...INGRESS_HANDLERS,
  ...REQUEST_HANDLERS,
  ...JOB_HANDLERS,
  ...HISTORY_HANDLERS,
  ...VARIABLE_HANDLERS,
  ...GIT_HANDLERS,
  ...TASK_HANDLERS,
  ...OUTPUT_HANDLERS,
  ...CHANNEL_HANDLERS,
  ...ONE_OFF_HANDLERS,
  ...VOLUME_HANDLERS,
  ...VOLUME_DATA_HANDLERS,
  ...VOLUME_FILES_HANDLERS,
  ...SNAPSHOT_HANDLERS,
  ...BACKUP_HANDLERS,
  ...CLONE_HANDLERS,
  ...CONFIG_HANDLERS,
  ...SECRET_HANDLERS,
  ...KEY_HANDLERS,
  ...API_CA_HANDLERS,
  ...TOKEN_HANDLERS,
  ...REGISTRY_HANDLERS,
  ...RECEIVER_HANDLERS,
  ...ARTIFACT_HANDLERS,
  ...CLUSTER_HANDLERS,
  ...MAINTENANCE_HANDLERS,
  ...WHAT_IF_HANDLERS,
  ...USAGE_HANDLERS,
  ...UPGRADE_HANDLERS,
  ...PROGRAM_HANDLERS,
  ...DOCTOR_HANDLERS,
  ...LOCAL_HANDLERS,
];
