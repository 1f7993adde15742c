"""The local role: this node's services and checks. It stores them and syncs them to the catalog (anti-entropy), as Consul's agent does.

Its entry point is ``rostra.agent.compose.local``.

``role``            the role as one object: builds and runs the parts below
``servicer``        AgentService: converts between proto and domain types; ``control_servicer`` has the methods that need no local state
``definitions``     services and checks from configuration files
``sources``         services from elsewhere, such as containers
``external``        checks of nodes without an agent
``driver``          asyncio shell: passes changes, check results and time to the core, and the core's changes to ``push`` and ``runs``
``changes``         makes changes of registrations durable before they take effect
``storage``         registrations on disk, which survive a restart
``ttl_states``      last status of each TTL check on disk
``core``            state of all services and checks, sans-I/O
``records``         one service, one check, and the thresholds of check results
``spellings``       IDs that differ only in case: two services here, one entry in the catalog
``runs``            runs the checks, each in a task of its own
``schedule``        when each check runs next
``early_runs``      which checks run ahead of their schedule
``checks``          one module for each kind of check
``push``            sends changes to the catalog and retries
``anti_entropy``    difference between this node and the catalog, and the commands that remove it
``write_order``     orders the writes so that no failing instance appears healthy
``credentials``     the tokens that an entry is written with
``refusals``        when a refused entry is sent again, and which instances are removed because their failure was refused
``tokens``          handles deleted and replaced tokens, and reports the tokens in use
``tags``            when the catalog's tags win over those of a registration
``node_refusal``    what the agent reports while another machine has its name or ID
``watched_writer``  notices when a refused change may be permitted now
``sync_waiters``    requests that wait until the catalog has their change
``watches``         runs the handlers of the configuration's watches
``events``          receives user events from gossip, and passes them to their readers
``orders``          maintenance mode that was requested through another agent
``event_buffer``    the last user events
``event_servicer``  EventService: converts between proto and domain types
"""
