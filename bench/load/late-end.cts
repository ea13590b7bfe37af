/**
 * Preloaded into a server that runs with --cpu-prof. The server normally exits by raising a signal, which would lose the
 * profiles. This makes it wait for its workers to write theirs, and then exit normally so that its own is written.
 */
const waitMs = 1000;

process.kill = (): true => {
  setTimeout(() => process.exit(0), waitMs);
  return true;
};
