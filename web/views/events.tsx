import type { VNode } from "preact";
import { number } from "../format.ts";
import { EventTable } from "../parts/lists.tsx";
import type { ViewOf } from "./view.ts";

export function Events({ events, isCut }: ViewOf<"events">): VNode {
  return (
    <>
      <h1>Events</h1>
      {isCut && (
        <p class="notice idle">
          The page keeps only the last {number(events.length)} events, and has dropped older ones.
        </p>
      )}
      <EventTable events={events} />
    </>
  );
}
