import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import Plot from "uplot";

/* Draws the lines of a plot. All text lies around the canvas, so that it follows the theme. */

export interface Line {
  readonly values: readonly (number | null)[];
  readonly colour: string;
}

interface Props {
  readonly timesMs: readonly number[];
  readonly lines: readonly Line[];
  /** The times at the left and the right edge. */
  readonly edgesMs: readonly [number, number];
  /** The value at the upper edge. */
  readonly top: number;
}

export function Canvas(props: Props): VNode {
  const { timesMs, lines } = props;
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<Plot | null>(null);
  const latest = useRef(props);
  latest.current = props;
  useEffect(() => {
    const element = holder.current;
    if (element === null) return undefined;
    const made = new Plot(optionsFor(latest), [[], ...latest.current.lines.map(() => [])], element);
    const sizes = new ResizeObserver(() =>
      made.setSize({ width: element.clientWidth, height: element.clientHeight }),
    );
    sizes.observe(element);
    plot.current = made;
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => {
    plot.current?.setData([[...timesMs], ...lines.map(({ values }) => [...values])]);
  }, [timesMs, lines]);
  return <div ref={holder} class="canvas" />;
}

function optionsFor(props: { readonly current: Props }): Plot.Options {
  const series = props.current.lines.map(({ colour }, at): Plot.Series => ({
    stroke: colour,
    ...(at === 0 && { fill: `${colour}26` }),
    width: 1.5,
    // A value between two gaps has no line.
    points: { show: false, size: 4, fill: colour, filter: () => lonely(props.current.lines[at]) },
  }));
  return {
    width: 0,
    height: 0,
    padding: [0, 0, 1, 0],
    legend: { show: false },
    axes: [{ show: false }, { show: false }],
    cursor: { show: false },
    scales: {
      x: { time: false, range: () => [...props.current.edgesMs] },
      y: { range: () => [0, props.current.top] },
    },
    series: [{}, ...series],
  };
}

function lonely(line: Line | undefined): number[] {
  const has = (at: number): boolean => typeof line?.values[at] === "number";
  return line?.values.flatMap((_, at) => (has(at) && !has(at - 1) && !has(at + 1) ? at : [])) ?? [];
}
