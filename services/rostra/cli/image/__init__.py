"""The container image's entry point. It translates the conventions of Consul's image into agent flags (docs/reference/deployment.md).

``entry``           selects the executable to run
``init``            process 1, the parent of the shell or other command
``configuration``   ``/consul/config``, ``CONSUL_LOCAL_CONFIG`` and the interface variables
``data_directory``  selects and checks the data directory
``mounts``          the container's mounts and their permissions
"""
