/** Says when data that does not update by itself was read, and offers to read it again. */
import { useShared } from "../state.js";
import { IconButton } from "../ui/icon.js";

export function Snapshot({ subject, timeMs }: { subject: string; timeMs: number | undefined }) {
  const { refresh } = useShared();
  if (timeMs === undefined) return null;
  return (
    <div class="row snapshot">
      <span class="muted">
        {subject} as of {new Date(timeMs).toLocaleTimeString()}
      </span>
      <IconButton icon="refresh" label={`Refresh ${subject.toLowerCase()}`} onClick={() => refresh()} />
    </div>
  );
}
