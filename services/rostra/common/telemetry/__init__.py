"""Logs and metrics of a process.

``logs``              text or JSON lines, files with rotation, taps for ``rostra monitor``
``log_queue``         the bounded queue between the log and its outputs
``frequent``          events that a busy process logs for each request
``dns_names``         warnings about services that DNS cannot find
``metrics``           exports the roles' statistics as Prometheus metrics
``consul_names``      metrics under Consul's names
``text_format``       writes metrics in Prometheus' text format
``statsd``            sends metrics to statsd and DogStatsD
``runtime``           metrics of the process itself
``disk``              metrics of the data directory's file system
``report``            writes all metrics to the log on SIGUSR1
``garbage``           schedules garbage collections
``refusals``          logs what access control would refuse, in report mode
``troubles``          persistent problems that make responses wrong, for ``rostra status``
``clock_check``       detects that this node's wall clock differs from the servers' clocks
``certificate_tags``  the gossip tags that report certificates which expire soon
"""
