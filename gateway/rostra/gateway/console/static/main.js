// Where the browser begins. The head needs the way to other pages, and the frame needs the head: so nothing imports this module.

import { start } from "./app.js";
import { gate } from "./gate.js";
import { head } from "./head.js";

start(head, gate);
