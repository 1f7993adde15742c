"""Tags that other clients may override in the catalog.

``overrides``  decides whether the catalog's tags win over those of a registration
``file``       stores the data for that decision across a restart
"""
