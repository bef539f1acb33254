import type { Overlay } from "../overlay.ts";

/** The part of a node's overlay that only reads. */
export type LocalOverlay = Pick<
  Overlay,
  | "directory"
  | "site"
  | "status"
  | "lookup"
  | "targets"
  | "probe"
  | "heldPorts"
  | "silent"
  | "namespaceOf"
>;
