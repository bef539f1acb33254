import { z } from "zod";
import { canarySchema } from "../services/canary.ts";
import { countSchema, taskIdSchema } from "../ids.ts";
import { releaseAnswersSchema } from "../ingress/answers.ts";
import { messageSchema } from "../tasks/reason.ts";
import { serviceNameSchema, serviceSchema } from "../services/service.ts";
import { since } from "../levels.ts";

/** Why a slot could not get the new version. `detail` is the message of its new task. */
export const rolloutFailureSchema = z.object({
  slot: countSchema,
  cause: z.enum(["ended", "rejected", "deadline", "no-room", "canary", "not-beside", "answers"]),
  detail: messageSchema,
});

/** A step that has failed for good. `version` is the last version of the job that found it so. */
export const stepFailureSchema = rolloutFailureSchema.extend({
  step: serviceNameSchema,
  version: countSchema,
  task: taskIdSchema.optional(),
});

/** An automatic rollback: the version that has failed, and the services that went back. */
export const undoneSchema = z.object({ failed: countSchema, services: z.array(serviceNameSchema) });

/** The way of one service to its present version. It stays until the service changes again. */
export const rolloutSchema = z.object({
  service: serviceNameSchema,
  kind: z.enum(["update", "rollback"]),
  state: z.enum(["running", "paused", "done"]),
  startedAtMs: countSchema,
  /** Set when the rollout is done. */
  finishedAtMs: countSchema.optional(),
  /** Set if it is a rollback only because a user has submitted the last version that worked. */
  isSubmitted: z.literal(true).optional(),
  /**
   * The last version that worked. Slots that are not updated yet get it when they lose their task.
   * Null if there is none to return to, or if the rollout is done.
   */
  from: z.object({ version: countSchema, spec: serviceSchema }).nullable(),
  /**
   * Set in a rollback: a slot that has started its version does not return to `from`. In an update
   * of a service with data, that holds for a slot that has started another image.
   */
  keepsSlots: z.literal(true).optional(),
  /** Why a failed update does not go back: its image or step has converted data, or may have. */
  conversion: since(5, z.string().optional()),
  /** The slots whose new task has failed. The rollout does not try them again. */
  failedSlots: z.array(countSchema),
  /** The latest failure. An automatic rollback begins with the failure that caused it. */
  failure: rolloutFailureSchema
    .extend({
      service: serviceNameSchema,
      version: countSchema,
      task: taskIdSchema.optional(),
      /** The failed step that `service` waited for. The slot and the task are then the step's. */
      step: serviceNameSchema.optional(),
    })
    .nullable(),
  canary: canarySchema.optional(),
  answers: releaseAnswersSchema.optional(),
});
