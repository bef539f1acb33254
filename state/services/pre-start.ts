/** Returns the service whose step of `pre_start` has this name. Any other name is its own. */
export function serviceOfStep(name: string): string {
  return name.replace(/(?<=.)\.pre-start-\d+$/, "");
}
