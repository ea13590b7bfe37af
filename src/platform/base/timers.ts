/**
 * Longest delay to give a timer: 24 days. Node.js runs a timer of 2^31 ms or more after 1 ms. The difference leaves room
 * for the margins that Node.js and our own code add to a timeout.
 */
export const timerMsMax = 24 * 24 * 3_600_000;
