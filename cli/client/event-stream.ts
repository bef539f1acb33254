/** One server-sent event. */
export interface ServerEvent {
  /** The type of the event; `message` if the server sends no type. */
  readonly event: string;
  readonly id: string;
  readonly data: string;
}

/** Parses the lines of a text/event-stream. Yields the events that have data. */
export async function* parseEventStream(lines: AsyncIterable<string>): AsyncGenerator<ServerEvent> {
  let id = "";
  let event = "message";
  let data: string[] = [];
  for await (const line of lines) {
    if (line === "") {
      if (data.length > 0) yield { event, id, data: data.join("\n") };
      data = [];
      event = "message";
      continue;
    }
    const colon = line.indexOf(":");
    const field = colon === -1 ? line : line.slice(0, colon);
    const value = colon === -1 ? "" : line.slice(colon + 1).replace(/^ /, "");
    if (field === "id") id = value;
    else if (field === "event") event = value;
    else if (field === "data") data.push(value);
  }
}
