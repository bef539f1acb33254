/* What a user's program prints may have secrets. So it is marked where it enters a message. */

export function quoteOutput(output: string): string {
  return `«${output.replaceAll(/[«»]/gu, '"')}»`;
}

/** Before feature level 3, output followed its exit code without marks. It may be in the state. */
const UNMARKED = /(?<= code \d+): .*/su;

/** Removes all output from a message, even if the message was cut in the middle of it. */
export function withoutOutput(message: string): string {
  return message.replaceAll(/(?:: )?«[^»]*»?/gu, "").replace(UNMARKED, "");
}
