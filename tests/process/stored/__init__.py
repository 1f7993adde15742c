"""What each release has stored, as committed archives, and the tests that open it with this version (fixtures/README.md).

``records``    what the releases were asked to store, and what must be found
``clusters``   the kinds of cluster that stored it, with their flags and addresses
``archives``   packs and unpacks the files of a release
``etcd_dump``  copies the keys of etcd to a file, and back
``checks``     compares a catalog with the records
``write``      the script that runs a release from the Git history, and writes its archive
"""
