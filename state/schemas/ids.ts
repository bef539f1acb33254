import { z } from "zod";
import { NODE_ID, TASK_ID } from "../names.ts";

export const nodeIdSchema = z.string().regex(NODE_ID).brand<"node">();
export const taskIdSchema = z.string().regex(TASK_ID).brand<"task">();

/** A count, an index of the log, or a time in milliseconds. */
export const countSchema = z.int().min(0);

/** The number of a node in Raft. */
export const raftIdSchema = z.int().min(1);

/** The id of a mirror set. It is short, because it is a part of the paths of sockets. */
export const mirrorSetIdSchema = z.string().regex(/^[a-z0-9][a-z0-9-]{0,31}$/);
