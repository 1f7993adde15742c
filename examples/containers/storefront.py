"""The application that calls the other one by its name."""

from serving import http, serve


def page() -> str:
    # The name has an address for each healthy instance. If one does not connect in time, Python tries the next.
    with http.open("http://stock.service.consul/", timeout=2) as response:
        return f"In stock: {response.read().decode()}"


serve("storefront", page)
