"""The logic of the commands that maintain a cluster.

``restart_wait``    waits until the next server may be restarted
``rotation``        decides the steps of ``rostra rotate all``
``snapshot_files``  opens a backup in a file, a pipe, a directory or a bucket
"""
