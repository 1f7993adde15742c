"""What lock holders believe while the node that they use fails. ``benchmarks/lock_holders.py`` publishes the same scenes.

``scenes``          the kinds of holders, the faults, and which locks each fault may cost
``cluster``         the servers, clients and replicas of a scene, of rostra or of Consul
``contenders``      starts the holders and their rivals: ``python_holder``, ``work.sh``, Vault, and ``holder`` in ``sdks/consul_go/client``
``contest``         when a holder and its rival each believed that they held the lock
``stage``           plays a scene
``rules``           judges the contests of a scene
"""
