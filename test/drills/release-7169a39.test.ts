import { describeOldCli, describeOldNodes, testJsonFields } from "../releases/drill-clients.ts";
import { describeUpgrade } from "../releases/drill-upgrade.ts";

// Covers: contract/ contract/data/ contract/access/ contract/jobs/ node/core/manager/upgrades
// Covers: node/network/level-gate conditions/changed-defaults/
// Covers: node/storage/ state/feature-level state/schemas/

/* This release shares a cluster with this build, and each works with the other's CLI. */

describeOldNodes("7169a39");
describeOldCli("7169a39");
testJsonFields();
describeUpgrade("7169a39");
