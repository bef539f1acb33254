import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Action, Answer } from "../../contract/page.ts";
import { isCurrent, preview, useLive, useRight } from "../live.ts";
import { Diff } from "./diff.tsx";
import { Command, Prose } from "./text.tsx";

/* Every action shows what will happen and its command, and then asks. */

const VERBS: Readonly<Record<Action["kind"], string>> = {
  scale: "Scale",
  restart: "Restart",
  rollback: "Roll back",
  drain: "Drain",
  undrain: "Undrain",
};

/** The dialog outlives the button, which a change of the cluster may remove. */
let begin: (action: Action) => void = () => undefined;

function titleOf(action: Action): string {
  const service = "service" in action && action.service !== null ? `.${action.service}` : "";
  const to = action.kind === "rollback" && action.to !== null ? ` to version ${action.to}` : "";
  return `${VERBS[action.kind]} ${"node" in action ? action.node : action.job}${service}${to}`;
}

export function ActionButton({ action }: { readonly action: Action }): VNode | null {
  const isLive = useLive(isCurrent);
  const isDenied = !useRight("drains") && "node" in action;
  if (useLive(({ status }) => status?.isReadOnly !== false) || isDenied) return null;
  return (
    <button
      type="button"
      aria-label={titleOf(action)}
      disabled={!isLive}
      onClick={() => begin(action)}
    >
      {VERBS[action.kind]}
    </button>
  );
}

export function ActionDialog(): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [action, setAction] = useState<Action | null>(null);
  begin = setAction;
  const isOpen = action !== null;
  useEffect(() => (isOpen ? dialog.current?.showModal() : undefined), [isOpen]);
  useEffect(() => addEventListener("hashchange", () => dialog.current?.close()), []);
  return (
    <dialog
      ref={dialog}
      aria-label={action === null ? "Action" : titleOf(action)}
      onClose={() => setAction(null)}
    >
      {action && (
        <Question action={action} onChange={setAction} onEnd={() => dialog.current?.close()} />
      )}
    </dialog>
  );
}

interface Props {
  readonly action: Action;
  readonly onChange: (action: Action) => void;
  readonly onEnd: () => void;
}

interface Shown {
  readonly action: Action;
  readonly answer: Answer;
  readonly confirm: () => Promise<Answer>;
}

function Question({ action, onChange, onEnd }: Props): VNode {
  const [shown, setShown] = useState<Shown | null>(null);
  const [isSent, setSent] = useState(false);
  const [isValid, setValid] = useState(true);
  useEffect(() => {
    let isWanted = true;
    void preview(action).then((result) => isWanted && setShown({ action, ...result }));
    return () => void (isWanted = false);
  }, [action]);
  // The answer to a confirmation may come when the dialog already asks something else.
  const form = useRef<HTMLFormElement>(null);
  const isLive = useLive(isCurrent);
  const isReady =
    isLive && isValid && shown?.action === action && shown.answer.kind === "preview" && !isSent;
  const submit = (event: Event): void => {
    event.preventDefault();
    if (!isReady) return;
    setSent(true);
    void shown.confirm().then((answer) => {
      if (form.current === null) return;
      setSent(false);
      if (answer.kind === "done") onEnd();
      else setShown({ ...shown, answer });
    });
  };
  return (
    <form ref={form} onSubmit={submit}>
      <h2>{titleOf(action)}</h2>
      {action.kind === "scale" && (
        <label>
          Replicas{" "}
          <input
            type="number"
            min={0}
            max={999_999_999}
            required
            readOnly={isSent}
            defaultValue={action.replicas}
            onInput={({ currentTarget: { validity, valueAsNumber } }) => {
              setValid(validity.valid);
              if (validity.valid) onChange({ ...action, replicas: valueAsNumber });
            }}
          />
        </label>
      )}
      <div aria-live="polite">
        {!isValid ? (
          <p class="notice warn">Give a whole number of replicas, from 0.</p>
        ) : shown?.action === action ? (
          <Outcome answer={shown.answer} onRetry={() => onChange({ ...action })} />
        ) : (
          <p class="dim">Asking the cluster…</p>
        )}
      </div>
      <div class="buttons">
        <button type="button" autoFocus={action.kind !== "scale"} onClick={onEnd}>
          {isSent ? "Close" : "Cancel"}
        </button>
        <button type="submit" class="primary" aria-disabled={!isReady}>
          {isSent ? "Sending…" : VERBS[action.kind]}
        </button>
      </div>
    </form>
  );
}

function Outcome({
  answer,
  onRetry,
}: {
  readonly answer: Answer;
  readonly onRetry: () => void;
}): VNode | null {
  if (answer.kind === "done") return null;
  if (answer.kind === "refused")
    return (
      <p class="notice bad">
        <Prose text={`${answer.fault.message}. ${answer.fault.hint}`} />{" "}
        <button type="button" onClick={onRetry}>
          Preview again
        </button>
      </p>
    );
  const { effects, warnings, diff, command } = answer.preview;
  return (
    <>
      <ul>
        {effects.map((effect) => (
          <li key={effect}>{effect}</li>
        ))}
      </ul>
      {warnings.map((warning) => (
        <p key={warning} class="notice warn">
          <Prose text={warning} />
        </p>
      ))}
      {diff !== null && diff.services.length > 0 && <Diff diff={diff} />}
      <p>
        <span class="dim">The same in a terminal</span> <Command command={command} />
      </p>
    </>
  );
}
