/**
 * Importing this module postpones the thread's full garbage collections. lmdb allocates a buffer of 16 MiB as it loads,
 * which would trigger one that frees almost nothing and adds a tenth to the startup time.
 *
 * Thread: apply, which must import it before lmdb.
 */
import { setV8Loading } from "../platform/native/index.js";

/** How long the mode should last after loading: enough to open a small store. A large one produces real garbage. */
export const loadingModeMs = 100;

setV8Loading(true);

export const endLoadingMode = (): void => setV8Loading(false);
