/** The entry point of the console's page. */
import { render } from "preact";
import "uplot/dist/uPlot.min.css";
import "./styles/base.css";
import "./styles/layout.css";
import "./styles/overview.css";
import "./styles/keys.css";
import { adoptToken } from "./api.js";
import { App } from "./app.js";
import { applyTheme } from "./ui/theme.js";

adoptToken();
// Opening a new link in the same tab changes only the fragment.
addEventListener("hashchange", () => adoptToken() && location.reload());
applyTheme();
render(<App />, document.body);
