import {
  applyBackupAccept,
  applyBackupRound,
  applyBackupTargetPut,
  applyBackupTargetRemove,
} from "./data/backup-targets.ts";
import { withCompose } from "./take-over/begin.ts";
import { applyTakeOverStep, applyToTakeOver } from "./take-over/steps.ts";
import { applyDataPrune, applyFilesAside } from "./data/kept-data.ts";
import { applyDataResult } from "./data/steps.ts";
import { applyDataCancel, applyDataRequest } from "./data/requests.ts";
import { endDeployment } from "./jobs/deployments.ts";
import { unreachable } from "../../lib/assert.ts";
import { withBuildRecords } from "./jobs/build-records.ts";
import {
  applyFeatureLevel,
  applyHoldRelease,
  applyInit,
  applyJoinSecret,
  applyMemberSecret,
  applyRecover,
} from "./cluster.ts";
import {
  applyConfigLabels,
  applyConfigPut,
  applyConfigRemove,
  applyConfigRestore,
} from "./configs/configs.ts";
import { withFoundPaths } from "./data/found-paths.ts";
import { applyAskedRemoval } from "./jobs/removal.ts";
import { applyJobVerb, applyTaskRestart } from "./jobs/verbs.ts";
import { applyJobPut, applyJobStart, applyJobStop, applyTaskStop } from "./jobs/jobs.ts";
import {
  applyAdmit,
  applyFacts,
  applyLeave,
  applyLiveness,
  applyRemove,
  applyRename,
} from "./nodes/nodes.ts";
import {
  applyAvailability,
  applyLabels,
  applyNodeUpdate,
  applyRebalance,
} from "./nodes/maintenance.ts";
import { applyNetworkCreate, applyNetworkRemove } from "./overlay/networks.ts";
import { applyDemoted, applyRole } from "./nodes/roles.ts";
import { API_CA_SECRET, jobSecretName } from "../names.ts";
import { applyApiCa } from "./access/api-ca.ts";
import { applyPlan } from "./plan.ts";
import { applyReports } from "./tasks/reports.ts";
import { applyVolumeAdopt } from "./data/volume-adopt.ts";
import { applyVolumeForget, applyVolumeGone } from "./data/volumes.ts";
import type { Command, CommandOf } from "../command.ts";
import { type Outcome, refused } from "../outcome.ts";
import type { Change, Tables } from "../tables/tables.ts";
import { applyServiceRemove, applyServiceRollback, applyWithLogin } from "./services/services.ts";
import { applyOneOffCreate, applyOneOffStart } from "./jobs/one-off.ts";
import { applyJobPromote } from "./jobs/canary.ts";
import { applyJobTrigger } from "./jobs/trigger.ts";
import { applyStartEmpty } from "./data/empty-start.ts";
import {
  applyNotify,
  applyReceiverDelivery,
  applyReceiverImages,
  applyReceiverMute,
  applyReceiverTold,
  withReceiver,
} from "./receivers.ts";
import { applyTokenCreate, applyTokenLogout, applyTokenRevoke } from "./access/tokens.ts";
import { applyHandedOver } from "./nodes/shutdowns.ts";
import { applyReboot, applyRebootCancel, applyRebootStep } from "./nodes/reboots.ts";
import { applyKeyRotate, applySealingStep } from "./access/keys.ts";
import { applyRestartLease, applyRestartLeaseEnd } from "./tasks/restart-leases.ts";
import { applyDataAccept } from "./data/acceptance.ts";
import { applyJobBackup } from "./data/job-backup.ts";
import { applySnapshotCreate } from "./data/snapshot-requests.ts";
import { applyDataStep, withSnapshots } from "./job-snapshots/deployments.ts";
import { applySnapshotRemove, applySnapshotRestore } from "./job-snapshots/restore.ts";
import { applyDegradation, applyDegradedPolicy } from "./nodes/degradation.ts";
import { withIsolation } from "./clones/guard.ts";
import {
  applyCloneAllow,
  applyCloneCreate,
  applyCloneFail,
  applyCloneRemove,
  applyIsolatedRestore,
} from "./clones/requests.ts";
import { applyCloneStep } from "./clones/steps.ts";
import { withRestoredRights, withWorkerRights } from "./jobs/workers.ts";
import { applyComparison } from "./jobs/comparison.ts";
import { applyPortsFilter } from "./overlay/kept-ports.ts";
import { applyMirrorResult, applyMirrorStep } from "./data/mirror-sets.ts";
import { applyGitDeploy, applyGitListing, withRepository } from "./repositories.ts";
import { applyGitBegin, applyGitEnd } from "./git/runs.ts";
import { applyTaskEnter } from "./tasks/enter.ts";
import { variablesChanged } from "../jobs/variables.ts";

/** Applies a command by the rule for its kind. */
export function dispatch(tables: Tables, command: Command, change: Change): Outcome {
  if (command.kind === "job-put" && command.ifVariables !== undefined) {
    const { name } = command.spec;
    const version = tables.secrets.rows.get(jobSecretName("env", name))?.version ?? 0;
    if (version !== command.ifVariables) return refused(variablesChanged(name));
  }
  return (
    applyToTakeOver(tables, command, change) ??
    withIsolation(tables, command, change, (own) =>
      withSnapshots(tables, own, change, () => applyKind(tables, own, change)),
    )
  );
}

// oxlint-disable-next-line max-lines-per-function -- one switch lists every command
function applyKind(tables: Tables, command: Command, change: Change): Outcome {
  switch (command.kind) {
    case "cluster-init":
      return applyInit(tables, command, change);
    case "cluster-recover":
      return applyRecover(tables, command, change);
    case "join-secret-put":
      return applyJoinSecret(tables, command, change);
    case "member-secret-renew":
      return applyMemberSecret(tables, change);
    case "key-rotate":
      return applyKeyRotate(tables, command, change);
    case "sealing-step":
      return applySealingStep(tables, command, change);
    case "feature-level":
      return applyFeatureLevel(tables, command, change);
    case "node-admit":
      return applyAdmit(tables, command, change);
    case "node-role":
      return applyRole(tables, command, change);
    case "node-demoted":
      return applyDemoted(tables, command, change);
    case "node-facts":
      return applyFacts(tables, command, change);
    case "node-liveness":
      return applyLiveness(tables, command, change);
    case "restart-lease":
      return applyRestartLease(tables, command, change);
    case "restart-lease-end":
      return applyRestartLeaseEnd(tables, command, change);
    case "node-degradation":
      return applyDegradation(tables, command, change);
    case "degraded-policy":
      return applyDegradedPolicy(tables, command, change);
    case "node-handed-over":
      return applyHandedOver(tables, command, change);
    case "nodes-reboot":
      return applyReboot(tables, command, change);
    case "reboot-cancel":
      return applyRebootCancel(tables, change);
    case "reboot-step":
      return applyRebootStep(tables, command, change);
    case "node-availability":
      return applyAvailability(tables, command, change);
    case "node-labels":
      return applyLabels(tables, command, change);
    case "node-rename":
      return applyRename(tables, command, change);
    case "node-update":
      return applyNodeUpdate(tables, command, change);
    case "rebalance":
      return applyRebalance(tables, command, change);
    case "node-leave":
      return applyLeave(tables, command, change);
    case "node-remove":
      return applyRemove(tables, command, change);
    case "hold-release":
      return applyHoldRelease(tables, change);
    case "job-put":
      return withCompose(tables, withWorkerRights(tables, command), change, (put) =>
        withBuildRecords(tables, put, change, () =>
          withFoundPaths(tables, put, change, () => applyJobPut(tables, put, change)),
        ),
      );
    case "take-over-step":
      return applyTakeOverStep(tables, command, change);
    case "job-stop":
      return applyJobStop(tables, command, change);
    case "job-start":
      return applyJobStart(tables, command, change);
    case "job-remove":
      return applyAskedRemoval(tables, command, change);
    case "job-restore":
      return applyIsolatedRestore(tables, withRestoredRights(tables, command), change);
    case "job-scale":
    case "job-restart":
    case "job-rollback":
      return applyJobVerb(tables, command, change);
    case "job-promote":
      return applyJobPromote(tables, command, change);
    case "job-trigger":
      return applyJobTrigger(tables, command, change);
    case "one-off-create":
      return applyOneOffCreate(tables, command, change);
    case "one-off-start":
      return applyOneOffStart(tables, command, change);
    case "service-put":
      return withFoundPaths(tables, command, change, () => applyWithLogin(tables, command, change));
    case "service-remove":
      return applyServiceRemove(tables, command, change);
    case "service-rollback":
      return applyServiceRollback(tables, command, change);
    case "config-put":
      return applyConfigPut(tables, "config", command, change);
    case "config-remove":
      return applyConfigRemove(tables, "config", command, change);
    case "config-restore":
      return applyConfigRestore(tables, "config", command, change);
    case "secret-put":
    case "secret-remove":
    case "secret-restore":
      return withRepository(tables, command, change, () =>
        withReceiver(tables, command, () => applySecret(tables, command, change)),
      );
    case "git-listing":
      return applyGitListing(tables, command, change);
    case "git-begin":
      return applyGitBegin(tables, command, change);
    case "git-end":
      return applyGitEnd(tables, command, change);
    case "git-deploy":
      return applyGitDeploy(tables, command, change);
    case "task-enter":
      return applyTaskEnter(tables, command, change);
    case "receiver-images":
      return applyReceiverImages(tables, command, change);
    case "config-labels":
      return applyConfigLabels(tables, command, change);
    case "task-restart":
      return applyTaskRestart(tables, command, change);
    case "task-stop":
      return applyTaskStop(tables, command, change);
    case "volume-adopt":
      return applyVolumeAdopt(tables, command, change);
    case "volume-forget":
      return applyVolumeForget(tables, command, change);
    case "volume-gone":
      return applyVolumeGone(tables, command, change);
    case "start-empty":
      return applyStartEmpty(tables, command, change);
    case "data-request":
      return applyDataRequest(tables, command, change);
    case "data-cancel":
      return applyDataCancel(tables, command, change);
    case "data-prune":
      return applyDataPrune(tables, command, change);
    case "files-aside":
      return applyFilesAside(tables, command, change);
    case "data-step":
      return applyDataStep(tables, command, change);
    case "data-result":
      return (
        applyMirrorResult(tables, command, change) ??
        applyComparison(tables, command, change) ??
        applyDataResult(tables, command, change)
      );
    case "mirror-step":
      return applyMirrorStep(tables, command, change);
    case "data-accept":
      return applyDataAccept(tables, command, change);
    case "snapshot-create":
      return applySnapshotCreate(tables, command, change);
    case "snapshot-restore":
      return applySnapshotRestore(tables, command, change);
    case "snapshot-remove":
      return applySnapshotRemove(tables, command, change);
    case "clone-create":
      return applyCloneCreate(tables, command, change);
    case "clone-step":
      return applyCloneStep(tables, command, change);
    case "clone-allow":
      return applyCloneAllow(tables, command, change);
    case "clone-remove":
      return applyCloneRemove(tables, command, change);
    case "clone-fail":
      return applyCloneFail(tables, command, change);
    case "backup-target-put":
      return applyBackupTargetPut(tables, command, change);
    case "backup-target-remove":
      return applyBackupTargetRemove(tables, command, change);
    case "backup-accept":
      return applyBackupAccept(tables, command);
    case "job-backup":
      return applyJobBackup(tables, command, change);
    case "backup-round":
      return applyBackupRound(tables, command, change);
    case "receiver-mute":
      return applyReceiverMute(tables, command, change);
    case "receiver-delivery":
      return applyReceiverDelivery(tables, command, change);
    case "receiver-told":
      return applyReceiverTold(tables, command, change);
    case "token-create":
      return applyTokenCreate(tables, command, change);
    case "token-logout":
      return applyTokenLogout(tables, command);
    case "token-revoke":
      return applyTokenRevoke(tables, command, change);
    case "notify":
      return applyNotify(tables, command, change);
    case "network-create":
      return applyNetworkCreate(tables, command, change);
    case "ports-filter":
      return applyPortsFilter(tables, command, change);
    case "network-remove":
      return applyNetworkRemove(tables, command, change);
    case "deployment-end":
      return endDeployment(tables, command, change);
    case "plan":
      return { kind: "done", changed: applyPlan(tables, command, change), version: null };
    case "task-reports":
      return { kind: "done", changed: applyReports(tables, command, change), version: null };
    default:
      return unreachable(command);
  }
}

function applySecret(
  tables: Tables,
  command: CommandOf<"secret-put" | "secret-remove" | "secret-restore">,
  change: Change,
): Outcome {
  if (command.kind === "secret-remove") return applyConfigRemove(tables, "secret", command, change);
  if (command.kind === "secret-restore")
    return applyConfigRestore(tables, "secret", command, change);
  if (command.name === API_CA_SECRET) return applyApiCa(tables, command, change);
  return applyConfigPut(tables, "secret", command, change);
}
