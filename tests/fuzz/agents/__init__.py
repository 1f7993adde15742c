"""Fuzzing of whole agents: real processes get changed real traffic on every port, and must run and answer afterwards.

``message`` says what is sent and where; ``gossip``, ``names`` (DNS),
``http`` and ``grpc`` make messages from a seed; ``sending`` sends them;
``pair`` is a server with a client agent beside it, and what must be true of them; ``run`` is the program.

An agent that is made to probe, join or check a made-up address does so. So the program runs only in a network namespace of its own that
has nothing but loopback.
"""
