import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import Plot from "uplot";
import type { Sample } from "../../contract/page.ts";
import { clock, cores, duration, memory } from "../format.ts";

const HEIGHT_PX = 72;
/** The plot covers at least this much, so that the first points do not fill it. */
const MIN_SPAN_MS = 60_000;
/** These have enough contrast on both backgrounds. */
const KINDS = {
  CPU: { column: 1, format: cores, colour: "#4a7fe8", least: 100 },
  Memory: { column: 2, format: memory, colour: "#a066d6", least: 16 },
} as const;

export function Usage({ samples }: { readonly samples: readonly Sample[] }): VNode {
  return (
    <div class="plots">
      <Series title="CPU" samples={samples} />
      <Series title="Memory" samples={samples} />
    </div>
  );
}

function Series({
  title,
  samples,
}: {
  readonly title: keyof typeof KINDS;
  readonly samples: readonly Sample[];
}): VNode {
  const { column, format, colour, least } = KINDS[title];
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<Plot | null>(null);
  const [pointed, setPointed] = useState<number | null>(null);
  useEffect(() => {
    const element = holder.current;
    if (element === null) return undefined;
    const made = new Plot(optionsFor(colour, least, setPointed), [[], []], element);
    const sizes = new ResizeObserver(() =>
      made.setSize({ width: element.clientWidth, height: HEIGHT_PX }),
    );
    sizes.observe(element);
    plot.current = made;
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, [colour, least]);
  useEffect(() => {
    plot.current?.setData([samples.map(([atMs]) => atMs), samples.map((sample) => sample[column])]);
  }, [samples, column]);
  const sample = samples.at(pointed ?? -1);
  const value = sample?.[column] ?? null;
  const peak = Math.max(0, ...samples.map((each) => each[column] ?? 0));
  const spanMs = (samples.at(-1)?.[0] ?? 0) - (samples[0]?.[0] ?? 0);
  return (
    <figure>
      <figcaption>
        <span>
          {title} <strong>{value === null ? "–" : format(value)}</strong>{" "}
          {sample && <span class="dim">at {clock(sample[0])}</span>}
        </span>
        <span class="dim">
          {value === null ? "no measurement" : `peak ${format(peak)} in ${duration(spanMs)}`}
        </span>
      </figcaption>
      <div ref={holder} class="canvas" aria-hidden="true" />
    </figure>
  );
}

function optionsFor(
  colour: string,
  least: number,
  onPointed: (index: number | null) => void,
): Plot.Options {
  return {
    width: 0,
    height: HEIGHT_PX,
    padding: [4, 2, 1, 2],
    legend: { show: false },
    axes: [{ show: false }, { show: false }],
    cursor: { y: false, drag: { x: false, y: false } },
    scales: {
      x: { time: false, range: (_, first, last) => [Math.min(first, last - MIN_SPAN_MS), last] },
      y: { range: (_, _low, high) => [0, Math.max(least, high * 1.15)] },
    },
    series: [
      {},
      {
        stroke: colour,
        fill: `${colour}26`,
        width: 2,
        points: { size: 4, fill: colour, space: 40 },
      },
    ],
    hooks: { setCursor: [({ cursor }) => onPointed(cursor.idx ?? null)] },
  };
}
