"""The file format of backups (docs/design/catalog.md#backup). Catalogs write and read it; the command line reads it.

``archive``  writer and reader of the file
"""
