/**
 * Watch streams and their watchers. Synced watchers are notified of changes as they happen. Unsynced watchers catch up
 * by replaying history.
 *
 * Thread: apply. See `watches.ts` for the ordering guarantees, and `watch-responses.ts` for the limits on slow clients.
 *
 *   const watches = new Watches(options);   // registers itself as the store's change listener
 *   watches.beginTurn();
 *   watches.handleRecord(record);           // for each call record of a watch stream
 *   watches.work();                         // one slice of catch-up
 *   watches.flush();                        // sends the turn's responses
 */
export { WatchRequests } from "./watch-requests.js";
export { Watches, type WatchesOptions } from "./watches.js";
