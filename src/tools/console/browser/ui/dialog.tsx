/** A modal dialog. The browser's own element traps the focus, and closes on Escape. */
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { beforeRouteEvent } from "../route.js";
import type { Action } from "../state.js";
import { IconButton } from "./icon.js";
import { ErrorNotice, Notice } from "./parts.js";

interface Confirmation {
  readonly label: string;
  readonly action: Action;
  /** Whether the action destroys data. Only its own button then starts it, and not Enter in a field. */
  readonly isDanger?: boolean;
  /** Whether the action changes nothing, so that the dialog may close while it runs. */
  readonly isRead?: boolean;
  /** Undefined while the action is not possible. */
  readonly body: (() => Promise<void>) | undefined;
}

interface DialogProps {
  title: string;
  onClose: () => void;
  confirm?: Confirmation;
  isWide?: boolean;
  /** Whether closing would discard input, in which case Escape and navigation do not close the dialog. */
  hasDraft?: boolean;
  children: ComponentChildren;
}

/** Intercepts Escape, Back and reloads, until the returned function is called. */
function preventLeaving(onAttempt: () => void): () => void {
  const controller = new AbortController();
  const options = { capture: true, signal: controller.signal };
  const prevent = (event: Event): void => {
    event.preventDefault();
    onAttempt();
  };
  // Browsers let a page prevent the dialog's own cancel event only once in a row.
  addEventListener("keydown", (event) => event.key === "Escape" && prevent(event), options);
  addEventListener(beforeRouteEvent, prevent, options);
  addEventListener("beforeunload", prevent, options);
  return () => controller.abort();
}

export function Dialog({ title, onClose, confirm, isWide = false, hasDraft = false, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = element.current!;
    dialog.showModal();
    return () => dialog.close();
  }, []);
  const isWriting = confirm?.action.isBusy === true && confirm.isRead !== true;
  const [wasLeft, setLeft] = useState(false);
  useLayoutEffect(() => setLeft(false), [isWriting]);
  useLayoutEffect(
    () => (hasDraft || isWriting ? preventLeaving(() => setLeft(true)) : undefined),
    [hasDraft, isWriting],
  );
  const cancel = isWriting ? () => setLeft(true) : onClose;
  const run = (): void => confirm?.body && confirm.action.run(confirm.body);
  const submit = (event: Event): void => {
    event.preventDefault();
    if (!confirm?.isDanger) run();
  };
  return (
    <dialog ref={element} class={isWide ? "wide" : ""} aria-label={title} onClose={onClose}>
      <form onSubmit={submit}>
        <div class="row spread">
          <h2>{title}</h2>
          <IconButton icon="close" label="Close" onClick={cancel} />
        </div>
        {children}
        {wasLeft && isWriting && (
          <Notice tone="warn" title="The write has been sent, and cannot be canceled.">
            Its outcome is not known yet.
          </Notice>
        )}
        {wasLeft && hasDraft && !isWriting && (
          <Notice tone="bad" title="Your changes are not saved.">
            To discard them, choose Cancel.
          </Notice>
        )}
        {confirm && (
          <>
            <ErrorNotice error={confirm.action.error} />
            <div class="row end">
              <button type="button" onClick={cancel}>
                Cancel
              </button>
              {/* A new label makes a new button without the focus, and the second click of a double click is ignored. */}
              <button
                key={confirm.label}
                type={confirm.isDanger ? "button" : "submit"}
                onClick={(event) => confirm.isDanger && event.detail <= 1 && run()}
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
