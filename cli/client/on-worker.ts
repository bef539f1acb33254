import { OrchError } from "../../lib/errors.ts";

/**
 * For `catch`. Without a token, a worker refuses reads about the cluster, and `instead` then gives
 * the answer. Other errors are thrown again.
 */
export function onWorker<T>(instead: () => T): (error: unknown) => T {
  return (error) => {
    if (error instanceof OrchError && error.fault.details["isWorker"] === true) return instead();
    throw error;
  };
}
