/* What a user's program prints may have secrets. So it is marked where it enters a message. */

export function quoteOutput(output: string): string {
  return `«${output.replaceAll(/[«»]/gu, '"')}»`;
}

/** Removes all quoted output from a message, even if the message was cut in the middle of it. */
export function withoutOutput(message: string): string {
  return message.replaceAll(/(?:: )?«[^»]*»?/gu, "");
}
