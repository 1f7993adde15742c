"""The messages of gRPC's standard services, health checking and reflection, and of its error details.

The packages grpcio-health-checking, grpcio-reflection and grpcio-status have them too. But each of their releases demands one major version
of protobuf, so pip would replace the protobuf of the application that installs rostra.
"""
