/** A modal dialog. The browser's own element traps the focus, and closes on Escape. */
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Action } from "../state.js";
import { IconButton } from "./icon.js";
import { ErrorNotice, Notice } from "./parts.js";

interface Confirmation {
  readonly label: string;
  readonly action: Action;
  readonly isDanger?: boolean;
  /** Undefined while the action is not possible. */
  readonly body: (() => Promise<void>) | undefined;
}

interface DialogProps {
  title: string;
  onClose: () => void;
  confirm?: Confirmation;
  isWide?: boolean;
  /** Whether closing would discard input, in which case Escape does not close the dialog. */
  hasDraft?: boolean;
  children: ComponentChildren;
}

export function Dialog({ title, onClose, confirm, isWide = false, hasDraft = false, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = element.current!;
    dialog.showModal();
    return () => dialog.close();
  }, []);
  const [wasEscaped, setEscaped] = useState(false);
  useLayoutEffect(() => {
    // Browsers let a page prevent the dialog's own cancel event only once in a row.
    const keepOpen = (event: KeyboardEvent): void => {
      if (!hasDraft || event.key !== "Escape") return;
      event.preventDefault();
      setEscaped(true);
    };
    addEventListener("keydown", keepOpen, true);
    return () => removeEventListener("keydown", keepOpen, true);
  }, [hasDraft]);
  const submit = (event: Event): void => {
    event.preventDefault();
    if (confirm?.body !== undefined) confirm.action.run(confirm.body);
  };
  return (
    <dialog ref={element} class={isWide ? "wide" : ""} aria-label={title} onClose={onClose}>
      <form onSubmit={submit}>
        <div class="row spread">
          <h2>{title}</h2>
          <IconButton icon="close" label="Close" onClick={onClose} />
        </div>
        {children}
        {hasDraft && wasEscaped && (
          <Notice tone="bad" title="Your changes are not saved.">
            To discard them, choose Cancel.
          </Notice>
        )}
        {confirm && (
          <>
            <ErrorNotice error={confirm.action.error} />
            <div class="row end">
              <button type="button" onClick={onClose}>
                Cancel
              </button>
              <button
                class={confirm.isDanger ? "primary danger" : "primary"}
                disabled={confirm.body === undefined || confirm.action.isBusy}
              >
                {confirm.label}
              </button>
            </div>
          </>
        )}
      </form>
    </dialog>
  );
}
