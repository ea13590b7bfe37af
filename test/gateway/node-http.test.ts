/** Runs all of side-by-side.test.ts again with Node's HTTP server. */
process.env["HTTP_SERVER"] = "node";
await import("./side-by-side.test.js");
