"""The application that is called. It names the container that responds."""

import socket

from serving import serve

serve("stock", lambda: f"3 teapots, says {socket.gethostname()}\n")
