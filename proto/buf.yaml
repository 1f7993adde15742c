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
  except: # 0.3.0 has none of these options. tests/unit/cli/test_proto.py holds their values.
    - FILE_SAME_GO_PACKAGE
    - FILE_SAME_JAVA_MULTIPLE_FILES
    - FILE_SAME_JAVA_OUTER_CLASSNAME
    - FILE_SAME_JAVA_PACKAGE
