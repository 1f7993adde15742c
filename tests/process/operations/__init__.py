"""Operations on one service's container: ``containers`` is the engine, ``server`` has the invariant, and ``steps`` the operations."""
