"""Registration for servers, in two lines. Each worker process is an instance of its own, which can be discovered as soon as it serves::

    from rostra.client.serving.asgi import registered       FastAPI, Starlette, Litestar and other ASGI applications
    from rostra.client.serving.wsgi import registered       WSGI applications under gunicorn
    from rostra.client.serving.grpc import registered       servers of grpc and grpc.aio

Each process has a new ID, so an old one cannot affect its successor. At SIGTERM it deregisters, and keeps serving until clients
have noticed. Only then does the server learn of the signal.

``registration``  the arguments of ``registered``: what is registered, and how long it serves after deregistering
``listening``     finds out where the server listens
``loopback``      refuses that address if other machines cannot reach it
``presence``      keeps an instance registered, in a thread of its own; ``replacement`` does so until a new worker takes over
``holding``       delays SIGTERM until the instance has deregistered
``asgi``, ``wsgi``, ``grpc``
                  one for each kind of server; ``disguise`` makes the ASGI wrapper look like the application
"""
