import { plain } from "../../lib/plain.ts";

export interface Spinner {
  /** Replaces the text. A text that is wider than the terminal is cut. */
  update(text: string): void;
  /** Removes the line from the terminal. */
  end(): void;
}

const FRAMES = ["⠋", "⠙", "⠹", "⠸", "⠼", "⠴", "⠦", "⠧", "⠇", "⠏"] as const;
const FRAME_MS = 80;

/** Shows an animated line on stderr, which must be a terminal, until `end` is called. */
export function startSpinner(first: string): Spinner {
  let text = first;
  let frame = 0;
  const draw = (): void => {
    const width = (process.stderr.columns || 80) - 1;
    process.stderr.write(
      `\r\u001b[K${`${FRAMES[frame % FRAMES.length]} ${plain(text)}`.slice(0, width)}`,
    );
    frame += 1;
  };
  draw();
  const timer = setInterval(draw, FRAME_MS);
  return {
    update(next) {
      text = next;
    },
    end() {
      clearInterval(timer);
      process.stderr.write("\r\u001b[K");
    },
  };
}
