import type { z } from "zod";
import { attachSchema, connectSchema, copySchema, execSchema } from "./channels.ts";
import {
  backupLineSchema,
  clusterSchema,
  eventSchema,
  logSchema,
  massFailureHoldSchema,
  transferSchema,
} from "./cluster.ts";
import { faultSchema, problemSchema, writeSchema } from "./common.ts";
import { configContentSchema, configSchema } from "./configs.ts";
import { doctorSchema } from "./doctor.ts";
import { jobDiffSchema, planSchema, versionSchema } from "./history.ts";
import { jobPutSchema, jobSchema, jobWithSpecSchema, serviceSchema } from "./jobs.ts";
import { healthSchema, localSchema } from "./local.ts";
import { drainSchema, rebalanceSchema } from "./maintenance.ts";
import { nodeSchema, resourcesSchema, tokenSchema, usageSchema } from "./nodes.ts";
import {
  checkSchema,
  listenerSchema,
  liveOverlaySchema,
  networkSchema,
  serviceAddressSchema,
} from "./overlay.ts";
import { reasonSchema } from "./reason.ts";
import { loginPutSchema } from "./registries.ts";
import {
  logEntrySchema,
  logLineSchema,
  taskSchema,
  taskStatsSchema,
  whyNotSchema,
  whySchema,
} from "./tasks.ts";
import { volumeSchema } from "./volumes.ts";

export const SHAPES: Readonly<Record<string, z.ZodType>> = {
  Node: nodeSchema,
  Resources: resourcesSchema,
  Usage: usageSchema,
  Job: jobSchema,
  JobWithSpec: jobWithSpecSchema,
  Service: serviceSchema,
  Task: taskSchema,
  TaskStats: taskStatsSchema,
  Exec: execSchema,
  Attach: attachSchema,
  Copy: copySchema,
  Connect: connectSchema,
  Reason: reasonSchema,
  Drain: drainSchema,
  Rebalance: rebalanceSchema,
  Volume: volumeSchema,
  Listener: listenerSchema,
  LiveOverlay: liveOverlaySchema,
  ServiceAddress: serviceAddressSchema,
  Network: networkSchema,
  NetworkCheck: checkSchema,
  Doctor: doctorSchema,
  Why: whySchema,
  WhyNot: whyNotSchema,
  Config: configSchema,
  ConfigContent: configContentSchema,
  Event: eventSchema,
  Cluster: clusterSchema,
  MassFailureHold: massFailureHoldSchema,
  Log: logSchema,
  Write: writeSchema,
  JobPut: jobPutSchema,
  Version: versionSchema,
  JobDiff: jobDiffSchema,
  Plan: planSchema,
  LoginPut: loginPutSchema,
  Transfer: transferSchema,
  Token: tokenSchema,
  Health: healthSchema,
  Local: localSchema,
  Fault: faultSchema,
  Problem: problemSchema,
  LogLine: logLineSchema,
  LogEntry: logEntrySchema,
  BackupLine: backupLineSchema,
};
