/*
 * `CONNECT api.orch.internal:443` on a node's socket or loopback address opens a byte channel to
 * the API of a full member. The client then speaks TLS through it. See decision 0122.
 */

/** Every node's certificate has this name, so a client can verify it at any address. */
export const API_NAME = "api.orch.internal";
/** In a refusal of CONNECT, this header has the reason, escaped as in a URL. */
export const REASON_HEADER = "orch-reason";
