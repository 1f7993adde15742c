"""Fault runs on clusters of real processes (docs/contributing/tests.md#fault-injection).

Their limits:

- The seed does not decide which server leads or which client holds a lock. So a fault may hit another machine in the next run. Only the
  simulations replay exactly.
- A killed process loses nothing that it has written, even without a sync. ``tests/process/consensus/test_power_cut.py`` tests that loss.
- C code still uses the system clock and ``fsync``. This affects certificate validation, gRPC deadlines and LMDB commits.
- Packet loss and flapping links affect every machine, so any holder may lose its lock during these faults.
- A bug that depends on three specific mode values may not be covered by any of the six combinations.
- The second datacenter has one server, so it has no elections. Only clients get duplicate names. Scenes are not paired with other faults.
- The 45 s limit does not verify tighter guarantees, such as failing over from a leaderless server within 5 s.
- An etcd restore does not always cause the log to diverge, so that fault needs several seeds.
"""
