// The console's entry point. It passes the header and the login page to app.js, which cannot import them because they import it.

import { start } from "./app.js";
import { gate } from "./gate.js";
import { head } from "./head.js";

start(head, gate);
