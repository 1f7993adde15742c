version: v2
modules:
  - path: .
lint:
  use:
    - STANDARD
    - COMMENTS
  ignore:
    - rostra/standard # the names are gRPC's
breaking:
  use:
    - FILE
