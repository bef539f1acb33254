import type { Overlay } from "../overlay.ts";

/** The part of a node's overlay that requests of other nodes use. */
export type LocalOverlay = Pick<
  Overlay,
  | "directory"
  | "site"
  | "status"
  | "lookup"
  | "targets"
  | "probe"
  | "heldPorts"
  | "yielded"
  | "silent"
  | "namespaceOf"
>;
