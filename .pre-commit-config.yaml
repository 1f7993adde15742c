# The quick checks, with the tools of the development environment in .venv. To use them: pre-commit install
repos:
  - repo: local
    hooks:
      - id: format
        name: format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types: [python]
      - id: lint
        name: lint
        entry: .venv/bin/ruff check --force-exclude
        language: system
        types: [python]
      - id: contracts
        name: contracts
        entry: .venv/bin/buf lint proto
        language: system
        types: [proto]
        pass_filenames: false
