/** Loaded only by a tool that is PID 1, because most commands do not need the addon and start faster without it. */
import { exitOnSignalsAsInit } from "../platform/native/index.js";

exitOnSignalsAsInit();
